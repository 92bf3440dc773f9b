package server

import (
	"context"
	"fmt"
	"time"

	"limpet/internal/finding"
	"limpet/internal/settings"
	"limpet/internal/wait"
	"limpet/server/datadir"
)

// awaitOthersAfterImport holds back the first start after an import until a majority of the members that the settings
// expect has joined. Users of etcd import a snapshot on each member. Each of these is a cluster of its own, and they
// need not even trust each other. But at most one can get a majority, so at most one serves.
func (s *Server) awaitOthersAfterImport(ctx context.Context) error {
	if !s.dir.Identity().Imported {
		return nil
	}
	expected := max(len(s.cfg.InitialMembers), s.cfg.BootstrapExpect)
	if len(s.cfg.Join) > 0 || s.cfg.Discover || s.cfg.SRVDomain != "" {
		expected = max(expected, 2)
	}
	r := s.built.Load().replica
	hasMajority := func() bool { return len(r.node.Membership().Members) > expected/2 }
	if !hasMajority() {
		text := fmt.Sprintf("waiting: for other members to join the imported data. Only one member may have an "+
			"import; the others need empty data directories. If another member has the import, %s. To run alone, "+
			"leave out the settings that name other members%s",
			settings.GiveUpSteps(&s.cfg.Config, r.clusterID()), settings.StayAloneCommand(&s.cfg.Config))
		s.log.Raise(finding.ImportWaits, text)
		defer s.log.End(finding.ImportWaits)
		setStage(s.cfg.Doing, text, nil)
	}
	_, err := runUntilFailure(ctx, s.life, func(ctx context.Context) (struct{}, error) {
		for !hasMajority() {
			if !wait.Sleep(ctx.Done(), 200*time.Millisecond) {
				return struct{}{}, fmt.Errorf("stopped before the member was ready: %w", ctx.Err())
			}
		}
		return struct{}{}, s.dir.Update(func(id *datadir.Identity) { id.Imported = false })
	})
	return err
}
