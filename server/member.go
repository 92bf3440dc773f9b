package server

import (
	"limpet/api/ops"
	"limpet/cluster"
	"limpet/cluster/report"
	"limpet/server/backups"
	"limpet/server/health"
)

// memberData implements cluster.Data.
type memberData struct {
	*replica
	backup *backups.Runner
	health *health.Monitor
}

// BackupReport implements cluster.Data.
func (d memberData) BackupReport() *report.BackupReport { return d.backup.Report() }

// AddFacts implements cluster.Data.
func (d memberData) AddFacts(r *report.Report) {
	r.KeyMemory = new(d.keyMemory.Usage())
	d.health.AddDataFacts(r)
}

// HasLease implements cluster.Data.
func (d memberData) HasLease(id int64) bool { return d.lessor.Has(id) }

// newMember lets the other members use the raft log of r, and returns the member that keeps r in its cluster.
func (p *peering) newMember(start *cluster.Start, r *replica) *cluster.Member {
	witnessAddress, _ := p.cfg.ParseWitnessAddress() // Config.Validate returns the error
	return cluster.NewMember(start, cluster.MemberConfig{
		Node: r.node, Data: memberData{r, &p.backup, p.health}, KeyGuard: r.keyMemory, AutoAdd: p.cfg.UsesGossip(),
		WitnessAddress: witnessAddress, ExpectWitness: p.cfg.ExpectWitness || witnessAddress != "",
	})
}

func (s *services) witnessMetrics() ops.Witness {
	w := s.member.WitnessState()
	return ops.Witness{
		Expected: w.Expected, Up: w.Up, OnlyCopy: w.Overflowed, Damaged: w.Damaged,
		LogBytes: w.LogBytes, MaxLogBytes: w.MaxLogBytes,
	}
}
