package health

import (
	"cmp"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"limpet/certs"
	"limpet/cluster/kubeservers"
	"limpet/cluster/report"
	"limpet/internal/disks"
	"limpet/internal/finding"
	"limpet/internal/memory"
	"limpet/server/diskspace"
	"limpet/server/settings"
	"limpet/server/startrev"
)

// boardTimeout is how long a report waits for the facts about the disks. It must be well below the second for which
// the leader waits for this member.
const boardTimeout = 200 * time.Millisecond

// maxBoardAge is how long a report may repeat the facts about the disks, while reading them hangs, without a warning.
const maxBoardAge = time.Minute

// unreadableDisk is a warning, since the facts that are missing could be warnings.
var unreadableDisk = finding.DiskUnknown.At(finding.Warning).Run("dmesg | tail").
	Advise("A disk or a network mount may be failing. Check the kernel log.")

// Facts implements cluster.Config.Health.
func (m *Monitor) Facts() *report.Health {
	out := m.recentBoard()
	out.Settings, out.Findings = m.shared, slices.Concat(m.Log.Findings(), m.webhookFindings(), out.Findings)
	out.ExpectedBoards = m.Settings.BootstrapExpect
	if m.Settings.NoFsync {
		out.Findings = slices.Insert(out.Findings, 0, finding.NoFsync.Finding)
	}
	out.ClockMs, out.QuotaBytes, out.HasK3sFlag = time.Now().UnixMilli(), m.Settings.QuotaBytes, m.Settings.K3s
	if node := m.Node(); node != nil {
		out.DatabaseBytes = m.Store().Stats().Size
		out.HasKubernetes, out.ServesK3s = kubeservers.Users(m.Store().View())
		out.ServesK3s = out.ServesK3s || m.Settings.K3s
		if rules := node.Rules(); rules.Enabled() {
			out.Findings = append(out.Findings, m.Settings.AuthFindings(rules)...)
		} else {
			out.OpenURLs = m.Settings.OpenClientURLs()
		}
	}
	if m.WaitsForAuth() {
		out.OpenURLs = nil
		lost := m.Settings.AuthLostFinding(m.Node().Rules(), finding.ThisMember)
		out.Findings = append(out.Findings, lost)
	}
	if len(out.OpenURLs) > 0 {
		out.Findings = append(out.Findings, openFinding(m.Settings, out.OpenURLs))
	}
	m.Backup.AddHealth(&out)
	return &out
}

// recentBoard returns the result of readBoard. If a disk hangs, it returns the one before, and only the first calls
// wait. Stop does not wait for readBoard, since a mount may hang.
func (m *Monitor) recentBoard() report.Health {
	if began := m.readingSince.Load(); began == nil || time.Since(*began) < boardTimeout {
		m.reader.Run(func() {
			m.readingSince.Store(new(time.Now()))
			m.board.Store(m.readBoard())
			m.readingSince.Store(nil)
		})
	}

	out := *cmp.Or(m.board.Load(), new(report.Health))
	if began := m.readingSince.Load(); began != nil && time.Since(*began) > maxBoardAge {
		text := "The disks, snapshots and certificates of " + finding.ThisMember +
			" cannot be checked, since a file system has not answered for over a minute."
		out.Findings = append(slices.Clone(out.Findings), unreadableDisk.New(text))
	}
	return out
}

// readBoard returns the facts for which it must ask the kernel.
func (m *Monitor) readBoard() *report.Health {
	written := m.Wear.Report(nil)
	out := &report.Health{WearSeconds: written.Seconds, Card: written.Device, BytesPerDay: written.Total.BytesPerDay}
	out.SnapshotsElsewhere, out.Findings = m.Backup.HasSnapshotElsewhere()
	out.Findings = append(out.Findings, m.checkCertificates()...)
	endurance, _ := written.LifeBasis()
	if days := written.LifeDays(endurance); !math.IsInf(days, 0) {
		out.CardDays, out.CardLife = days, written.LifeText(endurance)
	}
	spaceOf := m.Settings.SpaceReader()
	if spaceOf == nil {
		return out // a simulated board has nothing in common with this one
	}
	out.WastesJournal = written.WastesJournal() && written.Seconds >= time.Minute.Seconds()
	if written.BtrfsWritesMuch() && written.Seconds >= time.Minute.Seconds() {
		out.Findings = append(out.Findings, finding.Btrfs.New("The raft log of "+finding.ThisMember+
			" is on btrfs, where a small write costs the disk about ten times as many bytes as on ext4."))
	}
	out.ClockIsUnset = !startrev.UsesClock(time.Now())
	out.PodNode = podNode(m.Settings)
	out.MemoryBytes, out.AvailableMemoryBytes = memory.OfMachine(os.DirFS("/"))
	for _, dir := range m.Dir.Disks() {
		space, err := spaceOf(dir)
		if err != nil {
			text := "The free space of " + finding.ThisMember + " (" + dir + ") cannot be read: " + err.Error() + "."
			out.Findings = append(out.Findings, unreadableDisk.New(text))
			continue
		}
		disk, worn := disks.Of(dir), 0
		for _, d := range disk.Devices {
			worn = max(worn, d.WornPercent)
		}
		out.Disks = append(out.Disks, report.DiskHealth{
			Folder: dir, FreeBytes: space.Free, TotalBytes: space.Total, SpareBytes: diskspace.Needed(dir, space),
			FileSystem: disk.FileSystem, NoFlush: disk.NoFlush, IsCard: disk.IsCard(), WornPercent: worn,
			Memory: disk.Memory, IsUnknown: disk.IsUnknown, MayBeMemory: disk.MayBeMemory,
		})
	}
	return out
}

// podNode returns report.Health.PodNode. A manifest need not set the variable NODE_NAME.
func podNode(c *settings.Start) string {
	if c.PodService() == "" {
		return ""
	}
	if name := os.Getenv("NODE_NAME"); name != "" {
		return name
	}

	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return "with the boot ID " + strings.TrimSpace(string(id))
}

// checkCertificates returns the findings about the certificate files in use, and sets their metric.
func (m *Monitor) checkCertificates() (found finding.List) {
	var end int64
	visit := func(e certs.Expiry) {
		if !e.MayBeUnused {
			end = min(cmp.Or(end, math.MaxInt64), e.Certificate.NotAfter.Unix())
		}
		found = append(found, finding.OfCertificate(finding.ThisMember, e.File, e.Certificate, e.MayBeUnused, e.Err)...)
	}
	m.Settings.ClientCerts.VisitExpiries(visit)
	m.Settings.PeerCerts.VisitExpiries(visit)
	m.certificatesEnd.Set(float64(end))
	return found
}

// openFinding says that the URLs need no credentials. Only the member knows the command that closes them. The report
// decides the level, and drops the finding if the URLs are on loopback and all members are alike.
func openFinding(c *settings.Start, urls []string) finding.Finding {
	f := finding.OpenMember(urls)
	if c.ClientTLS.Cert != "" && c.ClientTLS.TrustedCA == "" { // the operator must choose a CA
		return f
	}

	f.Command = c.RequireCertsCommand()
	return f
}
