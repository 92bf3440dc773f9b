package server

import (
	"cmp"
	"context"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"limpet/certs"
	"limpet/cluster"
	"limpet/internal/disks"
	"limpet/internal/finding"
	"limpet/internal/member/kubeservers"
	"limpet/internal/member/settings"
	"limpet/internal/memory"
	"limpet/internal/wait"
	"limpet/raftfsm"
	"limpet/server/internal/diskspace"
	"limpet/server/internal/startrev"
)

// boardTimeout is how long a report waits for the facts about the disks. It must be well below the second for which
// the leader waits for this member.
const boardTimeout = 200 * time.Millisecond

// healthReader finds the facts about this member for cluster.Config.Health.
type healthReader struct {
	*peering
	shared map[string]string // the OfCluster flags; only read

	mu      sync.Mutex      // guards the fields below
	reading <-chan struct{} // is closed when the running readBoard has ended, or is late; nil if none runs
	board   cluster.Health  // the last result
}

func (h *healthReader) health() *cluster.Health {
	out := h.recentBoard()
	out.Settings, out.Findings = h.shared, slices.Concat(h.log.Findings(), h.monitor.webhookFindings(), out.Findings)
	out.ExpectedBoards = h.cfg.BootstrapExpect
	if h.cfg.NoFsync {
		out.Findings = slices.Insert(out.Findings, 0, finding.NoFsync.Finding)
	}
	out.ClockMs, out.QuotaBytes, out.HasK3sFlag = time.Now().UnixMilli(), h.cfg.QuotaBytes, h.cfg.K3s
	if r := h.later.replica.Load(); r != nil {
		out.DatabaseBytes = r.store.Stats().Size
		out.HasKubernetes, out.ServesK3s = kubeservers.Users(r.store.View())
		out.ServesK3s = out.ServesK3s || h.cfg.K3s
		if rules := r.node.Rules(); rules.Enabled() {
			out.Findings = append(out.Findings, settings.AuthFindings(h.cfg, rules)...)
		} else {
			out.OpenURLs = settings.OpenClientURLs(&h.cfg.Config)
		}
	}
	if h.later.waitsForAuth() {
		out.OpenURLs = nil
		rules := h.later.replica.Load().node.Rules()
		out.Findings = append(out.Findings, settings.AuthLostFinding(&h.cfg.Config, rules, finding.ThisMember))
	}
	if len(out.OpenURLs) > 0 {
		out.Findings = append(out.Findings, openFinding(h.cfg, out.OpenURLs))
	}
	h.backup.AddHealth(&out)
	return &out
}

// recentBoard returns the result of readBoard. If a disk hangs, it returns the one before.
func (h *healthReader) recentBoard() cluster.Health {
	h.mu.Lock()
	if h.reading == nil {
		ctx, done := context.WithTimeout(context.Background(), boardTimeout)
		h.reading = ctx.Done()
		// Owner: none; ends when the file systems answer. Stop does not wait, since a mount may hang.
		go func() {
			defer done()
			board := h.readBoard()
			h.mu.Lock()
			defer h.mu.Unlock()
			h.board, h.reading = *board, nil
		}()
	}
	reading := h.reading
	h.mu.Unlock()
	<-reading
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.board
}

// readBoard returns the facts for which it must ask the kernel.
func (h *healthReader) readBoard() *cluster.Health {
	written := h.wear.Report(nil)
	out := &cluster.Health{WearSeconds: written.Seconds, Card: written.Device, BytesPerDay: written.Total.BytesPerDay}
	out.SnapshotsElsewhere, out.Findings = h.backup.HasSnapshotElsewhere()
	out.Findings = append(out.Findings, h.checkCertificates()...)
	endurance, _ := written.LifeBasis()
	if days := written.LifeDays(endurance); !math.IsInf(days, 0) {
		out.CardDays, out.CardLife = days, written.LifeText(endurance)
	}
	spaceOf := h.cfg.SpaceReader()
	if spaceOf == nil {
		return out // a simulated board has nothing in common with this one
	}
	out.WastesJournal = written.WastesJournal() && written.Seconds >= time.Minute.Seconds()
	if written.BtrfsWritesMuch() && written.Seconds >= time.Minute.Seconds() {
		out.Findings = append(out.Findings, finding.Btrfs.New("The raft log of "+finding.ThisMember+
			" is on btrfs, where a small write costs the disk about ten times as many bytes as on ext4."))
	}
	out.ClockIsUnset = !startrev.UsesClock(time.Now())
	out.PodNode = podNode(h.cfg)
	out.MemoryBytes, out.AvailableMemoryBytes = memory.OfMachine(os.DirFS("/"))
	for _, dir := range h.dir.Disks() {
		space, err := spaceOf(dir)
		if err != nil {
			continue // a write will fail, and say why
		}
		disk, worn := disks.Of(dir), 0
		for _, d := range disk.Devices {
			worn = max(worn, d.WornPercent)
		}
		out.Disks = append(out.Disks, cluster.DiskHealth{
			Folder: dir, FreeBytes: space.Free, TotalBytes: space.Total, SpareBytes: diskspace.Needed(dir, space),
			FileSystem: disk.FileSystem, NoFlush: disk.NoFlush, IsCard: disk.IsCard(), WornPercent: worn,
			Memory: disk.Memory, IsUnknown: disk.IsUnknown, MayBeMemory: disk.MayBeMemory,
		})
	}
	return out
}

// podNode returns cluster.Health.PodNode. The manifests up to v0.7.0 do not set the variable NODE_NAME.
func podNode(c *settings.Start) string {
	if settings.PodService(c) == "" {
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
func (h *healthReader) checkCertificates() (found finding.List) {
	var end int64
	visit := func(e certs.Expiry) {
		if !e.MayBeUnused {
			end = min(cmp.Or(end, math.MaxInt64), e.Certificate.NotAfter.Unix())
		}
		found = append(found, finding.OfCertificate(finding.ThisMember, e.File, e.Certificate, e.MayBeUnused, e.Err)...)
	}
	h.cfg.ClientCerts.VisitExpiries(visit)
	h.cfg.PeerCerts.VisitExpiries(visit)
	h.monitor.certificatesEnd.Set(float64(end))
	return found
}

// showDisksToMeter lets each report of the wear look at the member's disks.
func (p *peering) showDisksToMeter() {
	logDir := p.dir.RaftLog()
	p.wear.CheckMount(func() bool { return disks.Of(logDir).LacksLazytime })
	if p.cfg.Machine == nil {
		p.wear.SetFileSystem(disks.Of(logDir).FileSystem)
		p.wear.CheckDevice(func() *disks.Device { return disks.MostWritten(p.dir.Disks()) })
	}
}

// canReadKeys reports whether the keys are current, and the disk answers.
func (r *replica) canReadKeys() bool {
	return r.node.Leader() != 0 && r.node.Status().Syncing < raftfsm.SlowSync
}

// dataFacts is cluster.Config.Data.
func (p *peering) dataFacts() (revision int64, warnings []string) {
	r := p.later.replica.Load()
	if r.canReadKeys() {
		warnings = p.kubeServers.Warnings(r.store.View())
	}
	return r.store.Rev(), warnings
}

// countK3s is cluster.Config.K3s.
func (p *peering) countK3s(limit int) (_ *kubeservers.Count, isPending bool) {
	if r := p.later.replica.Load(); r.canReadKeys() {
		isPending = p.kubeServers.IsPending(r.store.View())
		return p.kubeServers.Count(r.store.View(), limit), isPending
	}
	return nil, false
}

// sampleKubeServers runs until ctx ends.
func (p *peering) sampleKubeServers(ctx context.Context) {
	for wait.Tick(ctx.Done(), kubeservers.SampleInterval) {
		if r := p.later.replica.Load(); r != nil {
			p.kubeServers.Sample(r.store.View(), r.node.Leader() != 0)
		}
	}
}
