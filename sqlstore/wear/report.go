package wear

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"limpet/internal/disks"
)

const (
	day = 24 * time.Hour
	// minShare is the part of the load up to which a prefix is reported with its parent.
	minShare = 0.002
	// maxNamed bounds the prefixes that a report names.
	maxNamed = 20
)

// Rate is what is written in a day.
type Rate struct {
	BytesPerDay float64 `json:"bytes_per_day"`
	SyncsPerDay float64 `json:"syncs_per_day"`
}

// Layer is a part of a member that writes to the disk.
type Layer struct {
	Name    string `json:"name"`
	Meaning string `json:"meaning"`
	Rate
}

// Prefix is what the changes of some keys cause in all layers. It omits the keys of longer prefixes in the same Report.
type Prefix struct {
	Prefix       []byte  `json:"prefix"` // empty: all others
	WritesPerDay float64 `json:"writes_per_day"`
	Rate
}

// Report is what a member has written in the last day, or since its start, scaled to one day.
type Report struct {
	Seconds  float64  `json:"seconds"` // the measured time
	Total    Rate     `json:"total"`
	Layers   []Layer  `json:"layers"`
	Prefixes []Prefix `json:"prefixes"` // largest first
	Holding  Holding  `json:"hold_renewals"`
	Findings []string `json:"findings"` // sentences: what causes most, and what to do
	// Device is the disk below the member; nil if it is not known.
	Device *disks.Device `json:"device,omitempty"`
}

// Report returns the rates. It names a prefix only if mayRead is true for it, which must mean that the caller may
// read all keys that begin with it. If mayRead is nil, it names none.
func (m *Meter) Report(mayRead func(prefix []byte) bool) *Report {
	sums, prefixes, measured := m.lastDay()
	perDay := day.Seconds() / max(measured.Seconds(), 1)
	r := &Report{Seconds: measured.Seconds(), Layers: slices.Clone(layers[:])}
	for id, w := range sums {
		scale := perDay
		if LayerID(id) == Snapshots { // one that is taken two minutes after the start does not mean 720 a day
			scale = min(scale, 1)
		}
		r.Layers[id].Rate = Rate{float64(w.bytes) * scale, float64(w.syncs) * scale}
		r.Total.BytesPerDay += r.Layers[id].BytesPerDay
		r.Total.SyncsPerDay += r.Layers[id].SyncsPerDay
	}
	if m.isOnBtrfs.Load() {
		r.addBtrfs()
	}
	r.Prefixes = r.divide(prefixes, perDay, mayRead)
	r.Holding = m.holding(perDay)
	if find := m.findDevice.Load(); find != nil {
		r.Device = (*find)()
	}
	lacksLazytime := m.lacksLazytime.Load()
	r.Findings = r.findings(lacksLazytime != nil && (*lacksLazytime)())
	return r
}

// roundingBytes returns how many bytes a day the raft log writes only to complete its blocks. The zeros are as
// many as the bytes of its entries. Large writes have no zeros, but a sync wastes only one block on average.
func (r *Report) roundingBytes() float64 {
	log := r.Layers[Log]
	return min(max(0, log.BytesPerDay-r.Layers[Zeros].BytesPerDay), log.SyncsPerDay*blockBytes)
}

// divide divides the total among the prefixes. Snapshots do not depend on single writes, and go to "all others".
func (r *Report) divide(t prefixTable, perDay float64, mayRead func([]byte) bool) []Prefix {
	var all load
	for _, l := range t {
		all = all.plus(l)
	}
	byBatches := Rate{r.roundingBytes() + r.btrfsBytes(), r.Total.SyncsPerDay - r.Layers[Snapshots].SyncsPerDay}
	bySize := r.Total.BytesPerDay - r.Layers[Snapshots].BytesPerDay - byBatches.BytesPerDay
	bytesOf := func(l load) float64 { return byBatches.BytesPerDay*(l.batches/all.batches) + bySize*l.bytes/all.bytes }

	chooser := rowChooser{cost: bytesOf, mayRead: mayRead}
	if mayRead != nil {
		t.fold(all.logBytes() * minShare)
		chooser.add(t.tree(), 0)
	}
	named := []Prefix{}
	for _, row := range chooser.rows {
		rate := Rate{bytesOf(row.load), byBatches.SyncsPerDay * (row.batches / all.batches)}
		named = append(named, Prefix{bytes.Clone(row.name.bytes()), row.writes * perDay, rate})
	}
	slices.SortFunc(named, largestFirst)
	named = named[:min(len(named), maxNamed)]

	others := Prefix{[]byte{}, all.writes * perDay, r.Total}
	for _, p := range named {
		others.WritesPerDay = max(0, others.WritesPerDay-p.WritesPerDay)
		others.BytesPerDay = max(0, others.BytesPerDay-p.BytesPerDay)
		others.SyncsPerDay = max(0, others.SyncsPerDay-p.SyncsPerDay)
	}
	if others.BytesPerDay >= 1 { // less is an error of rounding
		named = append(named, others)
		slices.SortFunc(named, largestFirst)
	}
	return named
}

func largestFirst(a, b Prefix) int {
	return cmp.Or(cmp.Compare(b.BytesPerDay, a.BytesPerDay), bytes.Compare(a.Prefix, b.Prefix))
}

// DefaultEndurance is what a card of 32 GB can write if its cells last 1000 cycles, in bytes.
const DefaultEndurance = 32_000_000_000_000

// amplification is how much more a card is assumed to write than it gets. No card tells its own.
const amplification = 10

// cycles is how often the cells of a card are assumed to take a write.
const cycles = 1000

// LifeAssumptions tells users what LifeText assumes if the device is not known.
const LifeAssumptions = "This is a rough guess: it assumes that nothing else writes to the card, and " + amplifies

const amplifies = "that the card writes 10 bytes to its cells for each byte that it gets. " +
	"Cheap cards can be ten times worse, and SSDs are better."

// NoLifetime tells users why they get no lifetime unless IsOnCard is true, or they state an endurance.
const NoLifetime = "limpet does not recognise this disk as an SD card or eMMC. To estimate the lifetime of other " +
	"flash storage, give the endurance that its manufacturer states."

// IsOnCard reports whether the device is known to be an SD card or eMMC. LifeBasis does not hold for other disks.
func (r *Report) IsOnCard() bool { return r.Device != nil && r.Device.IsCard() }

// LifeBasis returns how many more bytes the cells of the device can write, and tells users what LifeText assumes.
func (r *Report) LifeBasis() (enduranceBytes int64, assumptions string) {
	d := r.Device
	if d == nil {
		return DefaultEndurance, "The size of the device and its other writes are unknown. " + LifeAssumptions
	}
	text := fmt.Sprintf("All programs together write %.2f GB a day to %s", r.deviceBytesPerDay()/1e9, d)
	if !d.HasRunForADay() {
		text += ", or more: the machine has run for less than a day"
	}
	left := d.SizeBytes / 100 * cycles * int64(max(100-d.WornPercent, 1))
	return left, text + ". The lifetime is a rough estimate: it assumes " + amplifies
}

// deviceBytesPerDay is the average since the machine's start, or the member's own rate if that is higher. The first
// day is not scaled up, since a start or an installation writes much.
func (r *Report) deviceBytesPerDay() float64 {
	if r.Device == nil {
		return r.Total.BytesPerDay
	}
	return max(r.Total.BytesPerDay, float64(r.Device.WrittenBytes)/max(float64(r.Device.Seconds)/day.Seconds(), 1))
}

// LifeDays returns how many days a card lasts at this rate, or +Inf if nothing was written.
func (r *Report) LifeDays(enduranceBytes int64) float64 {
	if r.deviceBytesPerDay() <= 0 {
		return math.Inf(1)
	}
	return float64(enduranceBytes) / (r.deviceBytesPerDay() * amplification)
}

// LifeText returns how long a card lasts at this rate, such as "about 12 years".
func (r *Report) LifeText(enduranceBytes int64) string {
	const year = 365.25
	switch days := r.LifeDays(enduranceBytes); {
	case days > 30*year:
		return "more than 30 years"
	case days >= 2*year:
		return fmt.Sprintf("about %.0f years", days/year)
	case days >= 60:
		return fmt.Sprintf("about %.0f months", days/year*12)
	case days >= 2:
		return fmt.Sprintf("about %.0f days", days)
	}
	return "less than 2 days"
}

const (
	// largeShare is the part of all bytes from which a cause gets a finding.
	largeShare = 0.25
	// littleBytes a day need no advice: DefaultEndurance lasts for more than 30 years.
	littleBytes = 250e6
	// steadySyncs a day are one in ten seconds. From there on, ext4 commits its journal about as often as it ever does.
	steadySyncs = 8640
)

const lazytimeAdvice = "The raft log is on ext4 without lazytime. So ext4 also writes its journal every few seconds, " +
	"only to update file times, which is not counted here. Add lazytime to the options of that mount in " +
	"/etc/fstab."

// advice has what to do about the writes below a prefix. The first match counts.
var advice = []struct{ prefix, text string }{
	{registry + "leases/kube-node-lease/", "These are the heartbeats of the nodes. A larger nodeLeaseDurationSeconds " +
		"of the kubelets makes them less frequent; also raise node-monitor-grace-period."},
	{registry + "leases/", "Controllers renew these leases to stay leader. Raise their retry period and lease duration, " +
		"or turn leader election off for a controller that can never run twice. " +
		"For a single k3s server: `limpet help k3s/one-server-needs-no-elections`."},
	{registry + "events/", "Look for events that repeat: `kubectl get events -A`."},
	{registry + "pods/", "Look for pods that restart, and for frequent jobs: `kubectl get pods -A --watch`."},
	{"", "`limpet history --prefix` with this prefix shows which keys change."},
}

// WastesJournal reports whether the raft log's mount lacks lazytime, and is written often enough for that to matter.
func (r *Report) WastesJournal() bool { return slices.Contains(r.Findings, lazytimeAdvice) }

// findings returns sentences about the largest causes. They name only prefixes that r has.
func (r *Report) findings(lacksLazytime bool) []string {
	out := []string{}
	if r.Seconds < time.Hour.Seconds() {
		out = append(out, "This member has run for less than an hour, "+
			"so the figures for a day are only a rough estimate.")
	}
	if r.Total.SyncsPerDay > 0 && r.Holding.SyncsPerDay >= r.Total.SyncsPerDay/100 {
		out = append(out, r.Holding.finding(r.Total))
	}
	total := r.Total.BytesPerDay
	othersWriteMost := r.deviceBytesPerDay() > 4*max(total, littleBytes)
	if othersWriteMost {
		out = append(out, "Other programs cause most writes to the device. `sudo iotop -oa` names them.")
	}
	if r.BtrfsWritesMuch() {
		out = append(out, btrfsAdvice)
	}
	if lacksLazytime && r.Layers[Log].SyncsPerDay >= steadySyncs {
		out = append(out, lazytimeAdvice)
	} else if total < littleBytes && !othersWriteMost {
		return append(out, "This member writes little. There is nothing to do.")
	}
	for i, p := range r.Prefixes {
		if share := p.BytesPerDay / total; len(p.Prefix) > 0 && (i == 0 || share >= largeShare) {
			out = append(out, r.prefixFinding(p.Prefix, share))
		}
	}
	if share := r.roundingBytes() / total; share >= largeShare {
		out = append(out, fmt.Sprintf("%.0f%% of the bytes are padding for small writes. Writing less often saves "+
			"more than writing smaller values.", 100*share))
	}
	if share := r.Layers[Snapshots].BytesPerDay / total; share >= largeShare {
		out = append(out, fmt.Sprintf("Snapshots are %.0f%% of the bytes. Take fewer with --snapshot-schedule, unless --snapshot-dir is on another disk.", 100*share))
	}
	return out
}

func (r *Report) prefixFinding(prefix []byte, share float64) string {
	subject := "Keys"
	isLonger := func(p Prefix) bool { return len(p.Prefix) > len(prefix) && bytes.HasPrefix(p.Prefix, prefix) }
	if slices.ContainsFunc(r.Prefixes, isLonger) {
		subject = "Apart from those with their own rows, keys"
	}

	quoted := strings.ReplaceAll(fmt.Sprintf("%q", prefix), "`", `\x60`) // in a finding, backticks mark commands
	const format = "%s that begin with %s cause %.0f%% of the bytes. %s"
	return fmt.Sprintf(format, subject, quoted, 100*share, adviceFor(prefix))
}

func adviceFor(prefix []byte) string {
	for _, a := range advice {
		if bytes.HasPrefix(prefix, []byte(a.prefix)) {
			return a.text
		}
	}
	return ""
}
