package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"

	"limpet/internal/damage"
	"limpet/internal/member/settings"
	"limpet/internal/site"
	"limpet/server/datadir"
	"limpet/server/internal/offline"
	"limpet/server/internal/repair"
)

// ErrRejoin means that a member stops because Rejoin was called. Rejoins sets its data aside.
var ErrRejoin = errors.New("an operator has asked this member to set its data aside and join as a new member")

// LookAtSite returns the clusters that have the token and the cluster name of a member, which need not exist yet. It
// also asks at the addresses of the members that database names, unless that is empty. runs is true if the member
// itself has looked.
func LookAtSite(ctx context.Context, cfg Config, database string) (sight site.Sight, runs bool, err error) {
	var source site.Origin
	admin := &Admin{cfg.DataDir, cfg.Machine}
	if database != "" {
		source, err = offline.ReadOrigin(database)
	} else if admin.call(ctx, http.MethodGet, sitePath, nil, &sight) == nil {
		return sight, true, nil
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
		_, err := prepareRejoin(cfg.DataDir, target)
		return err
	}
	request, err := json.Marshal(target)
	if err != nil {
		return err
	}
	return (&Admin{cfg.DataDir, cfg.Machine}).call(ctx, http.MethodPost, rejoinPath, request, new(struct{}))
}

func prepareRejoin(dataDir string, target site.Cluster) (folder string, err error) {
	return setAside(datadir.OpenExisting, dataDir, func(d *datadir.Dir) (string, error) { return d.Rejoin(target) })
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

// rejoinError is ErrRejoin with the cluster to join.
type rejoinError struct{ target site.Cluster }

// Error implements error.
func (e *rejoinError) Error() string { return fmt.Sprintf("%v (cluster %s)", ErrRejoin, e.target.ID) }

// Unwrap returns ErrRejoin.
func (e *rejoinError) Unwrap() error { return ErrRejoin }

// prepare gives the data directory a new identity, and reports whether that has worked.
func (e *rejoinError) prepare(dataDir string, log *slog.Logger) bool {
	folder, err := prepareRejoin(dataDir, e.target)
	if err != nil {
		log.Error("the old data cannot be set aside", "error", err)
		return false
	}
	log.Warn("this member joins as a new one; its old data is kept", "cluster", e.target.ID, "folder", folder)
	return true
}

func (a *adminServer) look(w http.ResponseWriter, r *http.Request) {
	_ = json.NewEncoder(w).Encode(a.local.Site().Look(r.Context())) // an error means that the client has gone
}

func (a *adminServer) rejoin(w http.ResponseWriter, r *http.Request) {
	asked := new(rejoinError)
	if err := json.NewDecoder(r.Body).Decode(&asked.target); err != nil || asked.target.ID == 0 {
		http.Error(w, "the request names no cluster", http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Length", "2") // the answer must be complete before the member closes this socket
	_, _ = w.Write([]byte("{}"))
	if http.NewResponseController(w).Flush() == nil {
		a.life.fail(asked)
	}
}

// prepareJoinAsEmpty gives the data directory a new identity, and reports whether that has worked.
func prepareJoinAsEmpty(e *repair.JoinAsEmptyError, dataDir string, log *slog.Logger) bool {
	folder, err := setAside(datadir.OpenDamaged, dataDir, func(d *datadir.Dir) (string, error) {
		return d.ReplaceMember(e.Cluster, damage.OpenHistory(dataDir, log))
	})
	if err != nil {
		log.Error("the damaged data cannot be set aside", "error", err)
		return false
	}
	log.Warn("this member joins its cluster again without data; its old data is kept", "folder", folder)
	return true
}
