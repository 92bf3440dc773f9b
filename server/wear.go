package server

import (
	"net/http"

	"limpet/api/ops"
	"limpet/backup"
	"limpet/raftfsm"
	"limpet/sqlstore"
	"limpet/wear"
)

// Syncs of a copy of the database. Each file and each renaming needs one.
const (
	snapshotSyncs = 4
	adoptionSyncs = 6
)

// wearOf returns a function that counts the writes of a layer.
func (s *Server) wearOf(layer wear.LayerID) func(bytes, syncs int64) {
	return func(bytes, syncs int64) { s.wear.Add(layer, bytes, syncs) }
}

// raftObserver returns the observer for the metrics and for the wear.
func (s *Server) raftObserver() raftfsm.Observer {
	o := s.metrics.RaftObserver()
	o.LogWritten, o.ZerosUsed = s.wearOf(wear.Log), s.wearOf(wear.Zeros)
	o.Batch = func(commits []*sqlstore.Commit, entryBytes int) {
		if s.isBuilt() { // until then, the member replays what an earlier process has written
			s.wear.AddBatch(commits, entryBytes)
		}
	}
	return o
}

// countSnapshot counts the file of a scheduled snapshot, even if its upload has failed.
func (s *Server) countSnapshot(o backup.Outcome) {
	if o.Taken {
		s.wear.Add(wear.Snapshots, o.Snapshot.Bytes, snapshotSyncs)
	}
}

// countAdoption counts the database that the leader has sent.
func (s *Server) countAdoption() {
	s.wear.Add(wear.Snapshots, s.store.Stats().FileBytes, adoptionSyncs)
}

// withWear returns a handler that serves ops.WearPath, and calls other for the rest.
func (s *Server) withWear(other http.Handler) http.Handler {
	page := &ops.Wear{
		Meter: s.wear, Known: s.api.KnownHTTP,
		Ready: func(r *http.Request) error { return s.waitReadable(r.Context(), true) },
		MayRead: func(r *http.Request, key, end []byte) bool {
			_, err := s.api.MayReadHTTP(r, key, end)
			return err == nil
		},
	}
	return page.WithFallback(other)
}
