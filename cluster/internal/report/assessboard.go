package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"limpet/internal/fileutil"
	"limpet/internal/finding"
	"limpet/raftfsm"
)

// This file has the rules about the disks and the memory of one board.

const (
	kernelLogCommand = "sudo dmesg | tail"

	// RecentDamage is for how long repaired damage is a warning. A card that has been good since then gets a note.
	RecentDamage = 30 * 24 * time.Hour
	// nearQuota is the share of the quota from which on the size of the database is a warning.
	nearQuota = 0.8
	// shortLifeDays is the life of a card below which its wear is reported.
	shortLifeDays = 2 * 365
	// wornPercent is the share of an eMMC's life from which on it should be replaced.
	wornPercent = 80
	// lowMemoryBytes of available memory are too few, if they are also less than a twentieth of the machine's.
	lowMemoryBytes = 64 << 20
)

func (r *Report) assessDiskSpeed(m *MemberReport) {
	if m.SyncMicro < raftfsm.SlowSync.Microseconds() {
		return
	}
	r.add(finding.Finding{
		ID: "slow-disk", Topic: finding.Disk, Level: finding.Warning, Member: m.label(),
		Text: fmt.Sprintf("%s has a slow disk: one write in a hundred takes %d ms or more.",
			m.label(), m.SyncMicro/1000),
		Remedy:  "Find out what else writes to it. A card that has become slow may fail soon. limpet's own writes:",
		Command: "limpet wear",
	})
}

func (r *Report) assessDamage(name string, d *DamageReport) {
	if d == nil {
		return
	}
	f := finding.Finding{ID: "disk-damage", Topic: finding.Disk, Level: finding.Warning, Member: name}
	if d.Found > 0 {
		f.Text = fmt.Sprintf("The disk of %s has changed or lost data: %d found, %d repaired, the last on %s.",
			name, d.Found, d.Repaired, d.LastFound.Format(time.DateOnly))
		f.Remedy = "Replace this card."
	} else {
		f.Text = name + " has damage from its earlier disk."
	}
	switch {
	case len(d.Files) > 0:
		f.Text += " Not repaired yet: " + strings.Join(d.Files, ", ") + "."
		f.Remedy, f.Command = strings.TrimSpace(f.Remedy+" If it is not repaired soon, run there:"), "limpet check"
	case time.Since(d.LastFound) > RecentDamage:
		f.Level = finding.Note
	}
	r.add(f)
}

func (r *Report) assessDroppedWrites(m *MemberReport) {
	if m.DroppedWritesAt.IsZero() {
		return
	}
	r.add(finding.Finding{
		ID: "dropped-writes", Topic: finding.Disk, Level: finding.Warning, Member: m.label(),
		Text: fmt.Sprintf("%s started on %s without writes that it had confirmed.",
			m.label(), m.DroppedWritesAt.Format(time.DateOnly)),
		Remedy: "Replace its card, unless it was started from an older copy of its data.",
	})
}

// assessHealth moves the findings of a board into the report, and adds those about its facts.
func (r *Report) assessHealth(name string, h *Health) {
	if h == nil {
		return
	}
	own := slices.Concat(h.Findings, h.wearFindings(), h.roomFindings())
	for _, d := range h.Disks {
		own = append(own, d.findings(h.DatabaseBytes)...)
	}
	h.Findings = nil
	for _, f := range own {
		f.Member = name
		r.add(f)
	}
}

func (h *Health) isNearQuota() bool {
	return h.QuotaBytes > 0 && float64(h.DatabaseBytes) > nearQuota*float64(h.QuotaBytes)
}

func (h *Health) roomFindings() (out finding.List) {
	if h.isNearQuota() {
		out = append(out, finding.Finding{
			ID: "near-quota", Topic: finding.Disk, Level: finding.Warning,
			Text: fmt.Sprintf("The database of %s has %s. Writes stop at its quota of %s.",
				finding.ThisMember, fileutil.SizeText(h.DatabaseBytes), fileutil.SizeText(h.QuotaBytes)),
			Remedy: "Raise --quota-backend-bytes, or let --auto-compaction-retention remove old history. " +
				"After a compaction, and run there, this shrinks the file:",
			Command: "limpet etcdctl defrag",
		})
	}
	if h.MemoryBytes > 0 && h.AvailableMemoryBytes < min(lowMemoryBytes, h.MemoryBytes/20) {
		out = append(out, finding.Finding{
			ID: "low-memory", Topic: finding.Memory, Level: finding.Warning,
			Text: fmt.Sprintf("The machine of %s has only %s of its %s of memory left, so it may kill programs.",
				finding.ThisMember, fileutil.SizeText(h.AvailableMemoryBytes), fileutil.SizeText(h.MemoryBytes)),
			Remedy: "Move or limit the largest programs:", Command: "ps -eo rss,comm --sort=-rss | head",
		})
	}
	return out
}

func (h *Health) wearFindings() (out finding.List) {
	// The first minutes of a member, with its start and that of Kubernetes, say little about a whole day.
	if h.WearSeconds >= time.Hour.Seconds() && h.CardDays > 0 && h.CardDays < shortLifeDays {
		f := finding.Finding{
			ID: "card-wear", Topic: finding.Disk, Level: finding.Note,
			Text:   "At the rate at which " + finding.ThisMember + " writes, a card of 32 GB lasts " + h.CardLife + ".",
			Remedy: "This shows which keys cause it, and how to write less:", Command: "limpet wear",
		}
		if slices.ContainsFunc(h.Disks, func(d DiskHealth) bool { return d.IsCard }) {
			f.Level = finding.Warning
		}
		out = append(out, f)
	}
	if h.WastesJournal {
		out = append(out, finding.Finding{
			ID: "no-lazytime", Topic: finding.Disk, Level: finding.Note,
			Text: "The raft log of " + finding.ThisMember + " is on ext4 without lazytime, so ext4 writes its " +
				"journal every few seconds, only for the times of files.",
			Remedy: "Add lazytime to the options of that mount in /etc/fstab.",
		})
	}
	return out
}

func (h *Health) hasFullDisk() bool {
	return h != nil && slices.ContainsFunc(h.Disks, DiskHealth.isFull)
}

func (d DiskHealth) isFull() bool { return d.TotalBytes > 0 && d.FreeBytes < d.SpareBytes }

// findings returns what is wrong with the disk of a member whose database has this size.
func (d DiskHealth) findings(databaseBytes int64) (out finding.List) {
	add := func(id, text, remedy, command string) {
		out = append(out, finding.Finding{
			ID: id, Topic: finding.Disk, Level: finding.Warning, Remedy: remedy, Command: command,
			Text: "The disk of " + finding.ThisMember + " (" + d.Folder + ") " + text,
		})
	}
	// A snapshot and a defragmentation each need room for a copy of the database.
	if d.TotalBytes > 0 && d.FreeBytes < 3*d.SpareBytes+databaseBytes {
		text := fmt.Sprintf("has only %s free. Writes stop at %s if the cluster needs this disk.",
			fileutil.SizeText(d.FreeBytes), fileutil.SizeText(d.SpareBytes))
		add("low-space", text, "Free some space. Old logs and container images are the usual causes:",
			"sudo du -xh --max-depth=3 /var | sort -h | tail")
	}
	const moveData = "Put the data directory on ext4, xfs, btrfs or f2fs."
	switch d.FileSystem {
	case "tmpfs", "ramfs":
		add("unsafe-mount", "is memory, so its data is lost when the board stops.", moveData, "")
	case "vfat", "exfat", "ext2":
		add("unsafe-mount", "has "+d.FileSystem+", which a power cut can damage.", moveData, "")
	case "nfs", "nfs4", "cifs", "smb3":
		add("unsafe-mount", "is on the network ("+d.FileSystem+"), so writes stop whenever that does.", moveData, "")
	}
	if d.NoFlush != "" {
		add("unsafe-mount", "is mounted with "+d.NoFlush+", so a power cut can take acknowledged writes.",
			"Remove that option in /etc/fstab, and restart the board.", "")
	}
	if d.WornPercent >= wornPercent {
		add("card-worn", fmt.Sprintf("has used %d %% of its life or more, by its own count.", d.WornPercent),
			"Move the data to another disk, or replace the board.", "")
	}
	return out
}

// summarizeDisks says what is fine about the disks, with the figures of the worst.
func (r *Report) summarizeDisks() {
	var slowest int64
	var free []int64
	var worn []*Health
	for _, m := range r.boards() {
		slowest = max(slowest, m.SyncMicro)
		if m.Health == nil {
			continue
		}
		for _, d := range m.Health.Disks {
			free = append(free, d.FreeBytes)
		}
		if m.Health.CardDays > 0 {
			worn = append(worn, m.Health)
		}
	}
	if len(free) > 0 && !r.hasWarning(finding.Disk) {
		r.add(finding.Finding{
			ID: "disks-fine", Topic: finding.Disk, Level: finding.OK,
			Text: fmt.Sprintf("No damaged file is known, a write takes up to %.1f ms (p99), and %s or more are free.",
				float64(slowest)/1000, fileutil.SizeText(slices.Min(free))),
		})
	}
	if len(worn) == 0 || slices.ContainsFunc(r.Findings, func(f finding.Finding) bool { return f.ID == "card-wear" }) {
		return
	}
	h := slices.MinFunc(worn, func(a, b *Health) int { return cmp.Compare(a.CardDays, b.CardDays) })
	text := "At this rate of writes, a card of 32 GB lasts " + h.CardLife + "."
	if h.WearSeconds < time.Hour.Seconds() {
		text += " That is a guess from less than an hour."
	}
	r.add(finding.Finding{ID: "card-life", Topic: finding.Disk, Level: finding.OK, Text: text})
}
