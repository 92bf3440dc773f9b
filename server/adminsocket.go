package server

import "limpet/server/admin"

// serveAdmin serves the admin socket. If the file system has no sockets, the member runs without it.
func (s *Server) serveAdmin() {
	l, err := admin.Listen(s.cfg.Machine, s.dir.Path())
	if err != nil {
		s.log.Warn("the admin socket is not open: commands such as limpet token rotate cannot reach this member",
			"error", err)
		return
	}

	a := &admin.Server{
		Settings: s.cfg, Local: s.peering.local, Backup: &s.peering.backup, Health: s.peering.health,
		Console: s.consoleAccess, Leave: s.later.leaveCluster, Flush: s.later.flush, Fail: s.life.fail,
		InCluster: s.life.built, IsCaughtUp: s.later.isCaughtUp, TryTurn: s.later.tryTurn, EndTurn: s.later.endTurn,
	}
	s.serveHTTP(l, a.Handler())
}
