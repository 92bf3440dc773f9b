package offline

import (
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"limpet/internal/site"
	"limpet/raftfsm/txn"
	"limpet/server/datadir"
	"limpet/sqlstore"
)

// ReadOrigin returns the cluster of a database that no process writes, its revision and its members, as the origin of
// a cluster that is restored from it.
func ReadOrigin(database string) (site.Origin, error) {
	found, extent, err := readMembers(database)
	o := site.Origin{From: site.ID(found.Cluster), FromRevision: extent.Rev}
	for _, m := range found.Members {
		for _, text := range m.PeerURLs {
			if u, err := url.Parse(text); err == nil && !m.Witness {
				o.Peers = o.Peers.With(m.Name, u.Host)
			}
		}
	}
	return o, err
}

// WasOpen reports whether the member in a data directory has last served clients without TLS. It is false if the
// member has never started, or if its data does not tell.
func WasOpen(dir string) bool {
	id, _ := datadir.ReadIdentity(dir)
	if id.Fresh || id.Closed {
		return false
	}

	// Releases up to v0.11.0 do not set Closed, so the advertised URLs must agree.
	found, _, _ := readMembers(filepath.Join(dir, datadir.DatabaseFile))
	isPlain := func(url string) bool { return strings.HasPrefix(url, "http:") }
	return slices.ContainsFunc(found.Members, func(m *txn.Member) bool {
		return m.ID == id.Member() && slices.ContainsFunc(m.ClientURLs, isPlain)
	})
}

// readMembers returns the cluster, the members and the extent of a database that no process writes.
func readMembers(database string) (found txn.Found, extent sqlstore.Extent, err error) {
	extent, err = sqlstore.ReadRecords(database, func(kind, _ string, data []byte) error {
		return found.AddRecord(kind, data)
	})
	return found, extent, err
}

// restoredSite returns the state of a member that was restored from source, and begins at the revision first. given
// may name the cluster that the machine was in before, which need not be that of source.
func restoredSite(given, source site.Origin, first int64) site.State {
	given.Peers += source.Peers
	if given.From != 0 && given.From != source.From {
		given.Source = source.From
		return newSite(given, 0, first)
	}
	given.From = source.From
	return newSite(given, source.FromRevision, first)
}

// newSite returns the state of the first member of a cluster. That has the history of o.From up to the revision
// shared, and begins at the revision first.
func newSite(o site.Origin, shared, first int64) site.State {
	o.FromRevision, o.FirstRevision = shared, max(first, 1)
	return site.State{Origin: o, IsFirst: true, IsNew: true}
}
