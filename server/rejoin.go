package server

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"limpet/cluster"
	"limpet/internal/damage"
	"limpet/internal/member/settings"
	"limpet/internal/site"
	"limpet/raftfsm"
	"limpet/server/datadir"
	"limpet/server/internal/admin"
	"limpet/server/internal/offline"
	"limpet/server/internal/repair"
)

// ErrRejoin means that a member stops because Rejoin was called. Rejoins sets its data aside.
var ErrRejoin = admin.ErrRejoin

// LookAtSite returns the clusters that have the token and the cluster name of a member, which need not exist yet. It
// also asks at the addresses of the members that database names, unless that is empty. runs is true if the member
// itself has looked.
func LookAtSite(ctx context.Context, cfg Config, database string) (sight site.Sight, runs bool, err error) {
	var source site.Origin
	if database != "" {
		source, err = offline.ReadOrigin(database)
	} else if seen, err := admin.LookAtSite(ctx, admin.Of(cfg.DataDir, cfg.Machine)); err == nil {
		return seen, true, nil
	}
	isSpare := cfg.Service.Name != "" && !slices.Contains(source.Peers.Names(), settings.Inspect(cfg).MemberName())
	if isSpare { // an installed member with a token of its own may rehearse the restore of another site
		source.Peers = ""
	}
	if err == nil {
		sight, err = offline.Look(ctx, cfg, source.Peers)
	}
	sight.Source = source.From
	return sight, false, err
}

// Rejoin makes a member set its data aside and join a cluster that LookAtSite has found. runs is the result of that
// call. A member that runs does both by itself, after Rejoin has returned. A stopped one does them at its next start.
func Rejoin(ctx context.Context, cfg Config, runs bool, target site.Cluster) error {
	if !runs {
		renew := func(d *datadir.Dir) (string, error) { return d.Rejoin(target) }
		_, err := setAside(datadir.OpenExisting, cfg.DataDir, renew)
		return err
	}
	return admin.Rejoin(ctx, admin.Of(cfg.DataDir, cfg.Machine), target)
}

// restartErrors are the errors after which a member starts again with its data directory as it is.
var restartErrors = []error{
	ErrRebuilt, repair.ErrStartAgain, errDataWritten, raftfsm.ErrRepairAtStart, ErrAdoptAtStart, cluster.ErrSuperseded,
}

// Rejoins reports whether a member that has stopped with err can start again at once. If it must join as a new
// member, Rejoins prepares the data directory for that, and keeps the old data there.
func Rejoins(err error, cfg Config, log *slog.Logger) bool {
	if slices.ContainsFunc(restartErrors, func(known error) bool { return errors.Is(err, known) }) {
		return true
	}

	open, renew := datadir.Open, (*datadir.Dir).SetOldDataAside
	failure := "the old data cannot be set aside"
	success := "the cluster was recovered without this member: it joins again as a new one"
	var attrs []any
	hasNewCluster := errors.Is(err, cluster.ErrRecovered) || errors.Is(err, cluster.ErrJoinOther)
	if asked, ok := errors.AsType[*admin.RejoinError](err); ok {
		open, renew = datadir.OpenExisting, func(d *datadir.Dir) (string, error) { return d.Rejoin(asked.Target) }
		success, attrs = "this member joins as a new one", []any{"cluster", asked.Target.ID}
	} else if asEmpty, ok := errors.AsType[*repair.JoinAsEmptyError](err); ok {
		open, renew = datadir.OpenDamaged, func(d *datadir.Dir) (string, error) {
			return d.ReplaceMember(asEmpty.Cluster, damage.OpenHistory(cfg.DataDir, log))
		}
		failure, success = "the damaged data cannot be set aside", "this member joins its cluster again without data"
	} else if !hasNewCluster || !settings.Inspect(cfg).UsesGossip() {
		return false
	}

	folder, failed := setAside(open, cfg.DataDir, renew)
	switch {
	case failed != nil:
		log.Error(failure, "error", failed)
	case errors.Is(err, cluster.ErrJoinOther):
		log.Info("restarting as a new member of the other cluster")
	default:
		log.Warn(success+"; its old data is kept", append(attrs, "folder", folder)...)
	}
	return failed == nil
}

// setAside opens a data directory, lets renew give it a new identity, and closes it. It returns the folder for the old
// data.
func setAside(
	open func(string) (*datadir.Dir, error), dataDir string, renew func(*datadir.Dir) (folder string, err error),
) (string, error) {
	d, err := open(dataDir)
	if err != nil {
		return "", err
	}
	folder, err := renew(d)
	return folder, errors.Join(err, d.Close())
}
