package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const introduction = `# Results

limpet and etcd on the same machine. ↓ marks costs: less is better. [Method](#method) explains the figures, and
[Runs](#runs) has the date, the machine and the commit of each row. The [bench program](README.md) generates this file,
except for the [other measurements](#other-measurements) at its end.
`

// otherMeasurements begins the part of RESULTS.md that is written by hand. render keeps that part.
const otherMeasurements = "\n# Other measurements\n"

const idleNote = `
The store gets the [recorded requests](kubetrace/README.md) of a real Kubernetes 1.34 with one node: 804 idle seconds with
two compactions. The Leases of k3s are imitated, and those of add-ons are left out; k3s itself was not run.

- **No elections** is k3s on its own SQLite, which is kine. kine answers before it syncs; limpet and etcd sync first.
- **Single server** is k3s with the [settings for one server](../../docs/k3s.md#one-server-needs-no-elections). Of its four
  elections, one remains, with a renewal every 30 s.
- **Elections** is k3s with its defaults for an etcd endpoint: four Leases, each renewed 2 s after the last answer.
- **Lived-in** is a [second recording](kubetrace/README.md#a-cluster-that-is-lived-in), of 660 s with one compaction. It adds
  a CronJob, a crashing pod and imitated operators.

limpet holds renewals for up to 900 ms, as it does by default on an SD card. So its transactions have a p99 of about
a second, and it gets fewer of them. An SD card itself was not measured.
`

const idleMethod = `
All stores run once, at the same time, without TLS. Each member has an ext4 image of its own. Bytes and flushes are those of
the loop device, with ext4's journal. limpet fills its log with zeros 4 MiB at a time, too rarely for one replay, so the
share that the replay used up counts instead. A checkpoint of SQLite counts only if it falls into the replay.
Unsynced pages are sent to the device every 30 s, as by Linux's default.
Delayed writes are those of a clean stop, spread over the idle time. That is an upper limit for the writes that
were put off, since it includes those from building the state.
If the [run](#runs) had a busy machine, do not rely on its p99, or on its RSS: the kernel may have dropped mapped pages.
Wake-ups are voluntary context switches. RssAnon is the median of a reading each second.
The figures of three members are sums, and the one API server talks to a follower.
`

const apiNote = `
One real kube-apiserver uses the store with mutual TLS, on aged data. Each member has a
[fair card](README.md#the-fair-card), a model of an A1 card. [README.md](README.md#through-kube-apiserver) has the
method. [Runs](#runs) says which rows had [a board's page cache](README.md#a-boards-page-cache).
kine runs one round, answers before it syncs, and has no snapshots. Members use no TLS among themselves.
`

const apiLimits = `
**Where the API server is the limit.** It shares two cores with the members. More than half of limpet's time for the
chart remains on a disk without delays. After a power cut, the API server starts when the store answers, and needs the
rest of the time. During a compaction or a snapshot, the card is the limit.

The snapshot row compares two commands. limpet's sends its file to the card in pieces. etcdctl syncs it at once.
With a client that does the same, a sole limpet had a p99 of 5.5 s, in one round.
`

const cardNote = `
Rates and latencies are from the [fair card](README.md#the-fair-card), a model of an A1 card with flushes and pauses.
Compactions and cold starts use a throttle: 10 MB and 500 writes a second, and 40 MB and 1500 reads. There a flush costs
only one write, and the device never pauses. **No real card was measured**, and the processor is faster than a board's.
The rates of the later sections are from a fast disk.
`

const cardMethod = `
- **The card** is an ext4 image on a loop device, with 128 KiB of read-ahead. The throttle is a control group.
  It does not slow ext4's journal down, which favours a store that often changes the size or the blocks of a file.
  Bytes written include the journal, and are those of one card, also with three members.
- **A board's page cache** was set in those [runs](#runs) that say so. [README.md](README.md#a-boards-page-cache) has
  its limits. The other runs had the machine's whole memory.
- **Rates** are those of 20 clients, over four times the usual window. Delayed writes come afterwards, until a store
  has stopped. They count in its bytes, and their time on a card counts in its rate. That matters most for kine,
  which answers before it syncs. Its latencies do not include these writes. kine runs one round.
- **Objects** have 9.8 kB on average, and go to 2000 keys. Each consists of one to four recorded objects, mostly Pods.
  A batch of plain copies would deflate to 0.08 of its size. So the letters and digits of each copy are exchanged for
  others. A value then deflates to 0.38 and a batch to 0.36, where one recorded object deflates to 0.40. The rollout
  does the same for each client and pass. Random values never repeat.
- **A compaction** removes old versions of 50 keys with 512 bytes, which were updated in turns. Only the values count
  as removed. kine keeps its last 1000 revisions.
- **A cold start** follows a clean stop, with none of the data in the page cache. The objects were written in a random
  order. The list reads pages of 500 keys from the leader. The program itself is not on the card.
- **The aged site** has 25 000 objects of up to 30 kB. An eighth of them was updated in random order and compacted, eight times.
  Its cold starts come before that, after it, and after a defragmentation. For the random updates, the device has its full speed,
  and the last compaction waits for its space. The row join uses the same site.
- **A scattered compaction** follows 20 000 puts of 3000 bytes to random keys, of which half survive.
`

const slowNote = `
The times are those until a write is answered. Both stores have their default timeouts.
A column "release" is the earlier limpet that the [run](#runs) names. **No real card was measured.**
`

const slowMethod = `
- **Slow syncs.** strace delays the return of each fsync and fdatasync by the given time. Each setup has an ext4 image
  in memory, so no real disk adds to that. The syncs of two threads overlap, where a card would serve one after the
  other. That favours a store that syncs several files at once. strace costs CPU, which counts as that of other processes.
- **A busy cluster** gets 15 puts of 1000 bytes a second at each member, also during starts. No put waits for another,
  and a put fails after 5 s. An idle cluster gets only the write that ends each measurement.
- **A start** lasts from the start of the processes until the first member has answered a put. A refused put is repeated
  after 10 ms. For a restart, all members are killed together. The starts are measured one after the other.
- **With a token**, the members have the hosts and the flags of [a poor network](#a-poor-network), without a delay.
  etcd has no token, and uses TLS between its members.
- **A failover** begins with the signal, 5 s after all three members have named the same leader. The two other members
  are asked every 10 ms until they name a new leader. The failover ends when one of them has then answered a put.
  Writes that the old leader still answers do not shorten it, unlike the time without writes in the section above.
  A round has one failover for each of SIGTERM, SIGKILL and SIGSTOP. Failed writes are those at the two other members.
  The setups of one run are measured at the same time.
- **A split vote** is a failover that needed more than one term, for whatever reason.
- **An image pull** uses no strace. Each of three members has a [fair card](README.md#the-fair-card). For 40 s, another
  process writes and syncs files of 1 to 20 MiB on each card. All stores get the same files and the same puts. Here the
  idle cluster gets 5 puts a second at each member. A failed put counts as 5 s. The two setups run at the same time.
- **A member gets 4 000 small writes** of 600 bytes, which it has missed. The time runs from the start of its process
  until it serves the last key. The two other members get 5 puts a second.
`

const networkNote = `
Three members are in network namespaces, with default timeouts. Each host writes five times a second, so 150 s have about
2250 writes. A write fails after 5 s, and a failed write counts as 5 s in the latencies. [README.md](README.md#a-poor-network)
has the method. A column "release" is the earlier limpet that the [run](#runs) names. **No real Wi-Fi was measured.**
`

const linkNote = `
Three members are in network namespaces, with default timeouts. With 6 Mbit/s, each host sends through a router that
queues up to 1.4 s. Each healthy host writes five times a second, and a failed write counts as 5 s. A share of 0 means
that the transfer was given up. [README.md](README.md#the-link-of-a-site) has the method.
A column "release" is the earlier limpet that the [run](#runs) names. **No real router was measured.**
`

const failoverNote = `
Three members are in network namespaces, with default timeouts. A round trip takes 16 ms, unless the row says otherwise.
On each host, etcd's client puts and gets 20 times a second, renews a lease, and watches with require-leader. The figures
count the hosts that stay up. [README.md](README.md#what-clients-notice-of-a-failover) has the method.
A column "release" is the earlier limpet that the [run](#runs) names.
`

const waitNote = `
On a card or a VPN, a request mostly waits. The limit is the number of round trips or syncs that every store must wait
for. Figures are medians, unless the row says otherwise. [README.md](README.md#round-trips-and-syncs) has the method.
A column "release" is the earlier limpet that the [run](#runs) names. **No real card or VPN was measured.**
`

const largeNote = `
One real kube-apiserver writes about 130 small objects a second, so few of them share a sync. The figures are sums over
the members. [README.md](README.md#a-large-cluster) has the method.
`

const callsNote = `
The CPU time of the servers for each call and option of the APIs, at a usual size of the input and at ten times that.
[README.md](README.md#each-call) has the method, and [Slow calls](#slow-calls) the causes of the highest figures.
`

const restoreNote = `limpet restores its continuous backup from a folder.
litestream restores its backup of a database of kine with the same keys, whose 64 different values have 256 bytes.
`

const kineNote = `kine gets Kubernetes' transaction instead of a plain put. By default it answers a write before the write is synced to
the disk (synchronous=NORMAL in WAL mode); limpet and etcd answer after the sync.
`

const method = `
Each row runs on every side in turn, round after round, each time with a new data folder. Only the rows with a million keys
or revisions, and series that need existing keys, write their data once for all rounds. The rows idle, stall, rest and those
with a cap run last, and at the same time. A round that fails is repeated, except on limpet. Series use one member and windows
of half the length. Values have 256 bytes, gets are linearizable, and clients share at most 100 connections to a member,
unless a row says otherwise. Gets choose from 10 000 keys. A million keys have 48 bytes each, and are named as pods are.

A Kubernetes update is a transaction with a deadline that compares a key's revision and then puts the key.

In the rollout, each client plays the transactions, reads and grants of that [phase of the trace](kubetrace/README.md) without
pauses, on keys of its own and at one member. Each comparison must have the recorded result. The API server's 56 watches get
the events of all clients.

A cap is a control group without swap, in which the pages of the binary count too. The figure is the smallest of a short list.
The million keys are written and shipped to a backup, and read and overwritten after a restart; then the backup is restored
and started. The trace is sent without pauses, with its connections and watches.

A cell is the median of the rounds, with the lowest and the highest in brackets. limpet/etcd is the ratio of the medians,
with the lowest and the highest ratio of a single round. MB is 10⁶ bytes, MiB 2²⁰.

The load generator and the server are two processes that share the cores. CPU is the user and system time of the server.
For puts and updates it includes a clean stop, so that work which the server put off is counted. write_bytes is from
/proc/PID/io and can be many times what reaches the device. etcd's size is etcd and etcdctl together. Its RSS counts the
pages of its memory-mapped file; RssAnon is RSS without mapped files. For the row rss, each binary is first dropped from the page
cache, as after a boot.

Three members are processes on the loopback interface that share the cores and the disk. For stalls, and for bytes
reaching the devices, each has an ext4 image of its own. Costs are sums over the three, so the binary's shared pages count
three times in RSS. Each client sends its requests to all three in turn, as clientv3 does with three endpoints, unless a row
says "at the leader".

Time without writes is the longest time without an answered write after the leader fails. Puts go to the two other members
every 5 ms, and none waits for another. The figure of a round is the median of 3 failures.

For a stalled card, the file system with the data and the output of one member is frozen for 60 s (fsfreeze). One client,
which knows only this member, renews a Lease as Kubernetes' leaders do: it pauses for 2 s after each answer, and gives a
request 5 s. So the time without a renewal is at least 2 s, and 2.9 s with held renewals. Kubernetes gives up after 10 s.
The cluster has no other clients.
`

// comparedSides are the sides of every ratio and every chart.
var comparedSides = []string{"limpet", "etcd"}

// threeStores are the sides of the row idle, and of the table with kine.
var threeStores = []string{"limpet", "etcd", "kine"}

// document builds RESULTS.md and its charts.
type document struct {
	rows  []*row
	rec   *recorder
	text  strings.Builder
	files map[string]string // content by relative path
}

// render writes RESULTS.md and the charts from the runs that are saved in dir.
func render(dir string) error {
	runs, err := readSamples(dir)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(filepath.Join(dir, "RESULTS.md"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	files := generatedFiles(runs...)
	if _, byHand, found := strings.Cut(string(old), otherMeasurements); found {
		files["RESULTS.md"] += otherMeasurements + byHand
	}
	for path, text := range files {
		if err := replaceFile(filepath.Join(dir, path), text); err != nil {
			return err
		}
	}
	return nil
}

// generatedFiles returns the content of RESULTS.md and of the charts, by relative path.
func generatedFiles(runs ...savedRun) map[string]string {
	d := &document{rows: allRows(), rec: figuresOf(runs), files: map[string]string{}}
	d.text.WriteString(introduction)
	d.add(summaryTable(d.rows, d.rec), summaryNote)
	d.add("## Where another store wins", winsNote, winsTable(winsOfOthers(d.rows, d.rec, false)))
	d.addFolded("Among the latencies and further costs", winsTable(winsOfOthers(d.rows, d.rec, true)))
	d.add("## Overview")
	d.addChart("overview", "Ratios of limpet to etcd", overviewChart(d.rows, d.rec))
	d.add("## An idle k3s", idleNote, idleTables(d.rec), limits["idle"]+idleMethod)
	d.add("## Through kube-apiserver", apiNote, commonTable(d.group("api"), threeStores, d.rec, false))
	d.add(apiLimits, commonTable(d.group("api"), threeStores, d.rec, true))
	d.add("## At the speed of an SD card", cardNote, commonTable(d.group("card"), threeStores, d.rec, false))
	d.addFolded("Latencies and further costs", commonTable(d.group("card"), threeStores, d.rec, true))
	d.add(cardMethod)
	d.addGroup("One member", "single")
	d.addGroup("Three members", "x3")
	d.addSlowGroup()
	d.addWithRelease("network", "A poor network", networkNote, "Medians and further costs")
	d.addWithRelease("link", "The link of a site", linkNote, "Times and further costs")
	d.addWithRelease("failover", "What clients notice of a failover", failoverNote, "Further costs")
	d.addWithRelease("wait", "Round trips and syncs", waitNote, "Syncs and further costs")
	d.addWithRelease("large", "A large cluster", largeNote, "Further costs")
	if d.rec.hasFigures(callsRow()) {
		d.add("## Each call", callsNote+limits["calls"], callTable(d.rec))
	}
	d.add("## Restore", restoreNote+limits["restore"], restoreRow().tables(d.rec))
	for _, r := range d.group("series") {
		d.addSeries(r)
	}
	d.add("## kine", kineNote, commonTable(d.group("kine"), threeStores, d.rec, false))
	d.add("## Method", method)
	d.add("## Runs")
	for i, run := range runs {
		d.add(fmt.Sprintf("### Run %d", i+1), run.markdown())
	}
	d.files["RESULTS.md"] = d.text.String()
	return d.files
}

// add appends paragraphs.
func (d *document) add(paragraphs ...string) {
	for _, text := range paragraphs {
		d.text.WriteString("\n" + strings.TrimSpace(text) + "\n")
	}
}

// addFolded appends a table that is hidden until the reader opens it.
func (d *document) addFolded(summary, table string) {
	if table != "" {
		d.add("<details><summary>"+summary+"</summary>", table, "</details>")
	}
}

func (d *document) addChart(name, title, svg string) {
	path := "charts/" + name + ".svg"
	d.files[path] = svg
	d.add(fmt.Sprintf("![%s](%s)", title, path))
}

// group returns the rows of a group.
func (d *document) group(name string) []*row {
	return slices.DeleteFunc(slices.Clone(d.rows), func(r *row) bool { return !rowGroups[name](r) })
}

func (d *document) addGroup(title, name string) {
	rows := d.group(name)
	table := "| row | first figure | what limits limpet |\n|---|---|---|\n"
	for _, r := range rows {
		table += fmt.Sprintf("| `%s` | %s | %s |\n", r.name, r.metrics[0].title, limits[r.name])
	}
	d.add("## "+title, commonTable(rows, comparedSides, d.rec, false), table)
	d.addFolded("Latencies and further costs", commonTable(rows, comparedSides, d.rec, true))
}

// addSlowGroup appends the section of the group slow, if one of its rows has figures.
func (d *document) addSlowGroup() {
	rows := d.group("slow")
	if !slices.ContainsFunc(rows, d.rec.hasFigures) {
		return
	}

	sides := d.measuredSides(rows)
	d.add("## When all cards are slow", slowNote, commonTable(rows, sides, d.rec, false))
	d.add(splitVotesTable(d.rec))
	d.addFolded("Each failover, and further costs", commonTable(rows, sides, d.rec, true))
	d.add(slowMethod)
}

// addWithRelease appends the section of a group, if one of its rows has figures. The release has a column if it was
// measured.
func (d *document) addWithRelease(group, title, note, secondaryTitle string) {
	rows := d.group(group)
	if !slices.ContainsFunc(rows, d.rec.hasFigures) {
		return
	}

	sides := d.measuredSides(rows)
	d.add("## "+title, note, commonTable(rows, sides, d.rec, false))
	d.addFolded(secondaryTitle, commonTable(rows, sides, d.rec, true))
}

// measuredSides returns the columns for rows that can measure a release.
func (d *document) measuredSides(rows []*row) []string {
	hasRelease := func(r *row) bool { return len(d.rec.values[cell{r.metrics[0].id, releaseSide}]) > 0 }
	if slices.ContainsFunc(rows, hasRelease) {
		return sidesWithRelease
	}
	return comparedSides
}

func (d *document) addSeries(r *row) {
	d.add("## "+r.series.title, r.series.description+"\n"+limits[r.name])
	d.addChart(r.name, r.series.title, seriesChart(r.series, d.rec))
	d.addFolded("Figures of the chart", commonTable([]*row{r}, comparedSides, d.rec, false))
}
