package server

import (
	"errors"
	"log/slog"

	"limpet/cluster"
	"limpet/raftfsm"
	"limpet/server/datadir"
	"limpet/sqlstore"
	"limpet/trust"
)

// ErrAdoptAtStart means that a member stopped after it had received the leader's database, since it has no memory for
// both the old keys and the new ones. When it starts again, it uses the new database. Rejoins returns true for it.
var ErrAdoptAtStart = sqlstore.ErrAdoptAtStart

// EraseDataDir removes the data directory of a member that does not run, and its raft log. It keeps files that limpet has not
// made, and returns their names. It returns an error, and removes nothing, if the directory belongs to another program or is in
// use.
func EraseDataDir(path string) (left []string, err error) { return datadir.Erase(path) }

// StoredToken returns the token in use of a data directory.
func StoredToken(dir string) (trust.Token, error) { return datadir.StoredToken(dir) }

// ReadTokenFile returns the token in a file, as --token-file reads it.
func ReadTokenFile(path string) (string, error) {
	token, err := (&Config{TokenFile: path}).givenToken(slog.New(slog.DiscardHandler))
	if token == nil || err != nil {
		return "", err
	}
	return token.Reveal(), nil
}

// StoredAuthority returns the secret from which the member of a data directory makes certificates: the token in use, or that of
// --auto-tls if there is no token.
func StoredAuthority(dir string) (trust.Token, error) { return datadir.StoredAuthority(dir) }

// Rejoins reports whether a member that has stopped with err can start again at once. If it must join as a new
// member, Rejoins prepares the data directory for that, and keeps the old data there.
func Rejoins(err error, cfg Config, log *slog.Logger) bool {
	if errors.Is(err, ErrRebuilt) || errors.Is(err, errStartAgain) || errors.Is(err, errDataWritten) {
		return true
	}
	if errors.Is(err, raftfsm.ErrRepairAtStart) || errors.Is(err, ErrAdoptAtStart) {
		return true
	}
	if asEmpty, ok := errors.AsType[*joinAsEmptyError](err); ok {
		return asEmpty.prepare(cfg.DataDir, log)
	}
	if !errors.Is(err, cluster.ErrRecovered) && !errors.Is(err, cluster.ErrJoinOther) || !cfg.inspect().usesGossip() {
		return false
	}
	folder := ""
	d, failed := datadir.Open(cfg.DataDir)
	if failed == nil {
		folder, failed = d.SetOldDataAside()
		failed = errors.Join(failed, d.Close())
	}
	if failed != nil {
		log.Error("the old data cannot be set aside", "error", failed)
		return false
	}
	if errors.Is(err, cluster.ErrJoinOther) {
		log.Info("starting again as a new member of the other cluster")
		return true
	}
	log.Warn("the cluster was recovered without this member: it joins again as a new one; its old data is kept", "folder", folder)
	return true
}
