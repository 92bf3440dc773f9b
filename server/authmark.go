package server

import (
	"context"
	"os"

	"limpet/internal/finding"
	"limpet/internal/member/authmark"
	"limpet/internal/member/settings"
	"limpet/internal/wait"
	"limpet/server/datadir"
)

// hasLostAuth reports whether authentication is off only because other data has replaced the member's own.
func (r *replica) hasLostAuth() bool {
	if r.node.Rules().Enabled() {
		return false
	}
	mark := authmark.Read(r.dir.Path())
	return mark.State == authmark.On && mark.Cluster != datadir.FormatID(r.clusterID())
}

// waitsForAuth reports whether the member must not begin to serve, since it would be more open than before.
func (r *replica) waitsForAuth() bool {
	return !wait.IsClosed(r.life.servingLocal) && settings.HasClientPort(&r.cfg.Config) && r.hasLostAuth()
}

// awaitAuth ends when a client of another member has turned authentication on, or an operator has deleted the mark. The
// member votes meanwhile.
func (s *Server) awaitAuth(ctx context.Context) error {
	r := s.built.Load().replica
	if r.waitsForAuth() {
		f := settings.AuthLostFinding(&s.cfg.Config, "this member")
		s.log.Warn(f.Text, "finding", f.ID, "remedy", f.Remedy+" "+f.Command)
		setStage(s.cfg.Doing, "waiting: "+finding.WaitsForAuth, nil)
	}

	err := s.life.awaitStage(ctx, func() bool { return !r.waitsForAuth() })
	wait.Signal(r.rulesChanged) // the mark may be gone
	return err
}

// keepAuthMark makes the mark follow the data, from the moment at which the member has caught up until ctx ends.
func (r *replica) keepAuthMark(ctx context.Context) {
	if !wait.For(ctx.Done(), r.node.Ready()) {
		return
	}

	r.updateAuthMark()
	for wait.For(ctx.Done(), r.rulesChanged) {
		r.updateAuthMark()
	}
	r.updateAuthMark() // the last change may have come together with the stop
}

func (r *replica) updateAuthMark() {
	mark := authmark.Mark{State: authmark.Off}
	if r.node.Rules().Enabled() {
		mark = authmark.Mark{State: authmark.On, Cluster: datadir.FormatID(r.clusterID())}
	}
	if r.hasLostAuth() || mark == authmark.Read(r.dir.Path()) {
		return
	}

	if err := mark.Save(r.dir.Path()); err != nil {
		_ = os.Remove(r.dir.File(authmark.FileName)) // no mark is better than a wrong one; this needs no free space
		r.log.Warn("could not record whether authentication is on; the next start tries again", "error", err)
	}
}
