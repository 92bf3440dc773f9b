package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"limpet/cli/internal/change"
	"limpet/cli/internal/copies/newmember"
	"limpet/cli/internal/k3s"
	"limpet/cli/internal/program"
	"limpet/cli/printer"
	"limpet/cluster"
	"limpet/internal/member/authmark"
	"limpet/internal/member/settings"
	"limpet/internal/site"
	"limpet/server"
	"limpet/server/datadir"
)

// board is the installed member whose data limpet restore replaces.
type board struct {
	*change.Node
	cluster string   // its ID; empty if the identity is lost
	peers   []string // addresses of the other members
	origin  site.Origin

	k3sKeys k3s.Keys // that the new data needs
}

// findBoard returns nil if no service is installed, or if the flags name another target. Otherwise it sets the flags
// that describe the member.
func findBoard(c *cli.Context) (*board, error) {
	hasService := change.FindService(change.InstalledFile()) != nil
	if !hasService || slices.ContainsFunc([]string{"data-dir", "config-file", "files"}, c.IsSet) {
		return nil, nil
	}
	node, err := change.FindNode()
	switch {
	case !program.IsRoot():
		return nil, errors.New("limpet restore needs --data-dir, or sudo to replace this node's data")
	case node == nil:
		return nil, err
	case !c.Bool("yes") && !printer.IsTerminal(os.Stdin):
		return nil, errors.New("limpet restore needs --data-dir, or --yes to replace this node's data")
	case slices.ContainsFunc([]string{"name", "wal-dir", "token", "token-file"}, c.IsSet):
		return nil, errors.New("this node keeps its name, token and --wal-dir: omit these flags, or give --data-dir")
	}
	b, dir := &board{Node: node}, node.Config.DataDir
	old, _ := datadir.ReadIdentity(dir) // it may be missing or damaged
	b.cluster = old.ClusterID
	b.peers = cluster.OpenRoster(filepath.Join(dir, datadir.PeersFile)).Addresses(old.Member())
	b.origin = old.Site.Successor(site.ID(old.Cluster()))
	b.origin.IsTrial = old.Site.IsTrial && b.Config.Backup.Place == ""
	return b, cmp.Or(datadir.Inspect(dir), datadir.CheckNoSalvage(dir),
		c.Set("data-dir", dir), c.Set("name", b.Config.Name), c.Set("wal-dir", b.Config.WALDir))
}

// snapshotPath adds the board's folder of snapshots to a bare name, unless that file exists. b may be nil.
func (b *board) snapshotPath(name string) string {
	if _, err := os.Stat(name); b == nil || err == nil || name != filepath.Base(name) {
		return name
	}
	return filepath.Join(settings.SnapshotDir(&b.Config).Path, name)
}

// makeMember is newmember.Make if b is nil. Otherwise it makes the member beside the board's own, asks, and
// only then stops anything. source describes the data, in whole lines.
func (b *board) makeMember(
	c *cli.Context, cfg server.Config, r server.Restoring, source string,
) (made server.Restored, err error) {
	if b == nil {
		return newmember.Make(c.Context, cfg, r, "warn")
	}
	r.Site = b.origin
	if err := checkSite(c, b.Config, &r); err != nil {
		return made, err
	}
	if _, err := os.Stat(b.Config.DataDir); err != nil {
		if err := b.Service.MakeFolder(b.Config.DataDir); err != nil {
			return made, err
		}
	}
	if err := datadir.ClearStaged(b.Config.DataDir); err != nil {
		return made, err
	}
	defer func() { err = errors.Join(err, datadir.ClearStaged(b.Config.DataDir)) }()
	cfg.DataDir = filepath.Join(b.Config.DataDir, datadir.StagedFolder)
	if made, err = newmember.Make(c.Context, cfg, r, "warn"); err != nil {
		return made, err
	}
	_, noToken := server.StoredToken(b.Config.DataDir)
	made.Secured = noToken == nil
	if b.Config.Backup.Place != "" {
		made.OldBackup = nil
	}
	_, _ = fmt.Fprintf(c.App.ErrWriter, "%sThis replaces all data on this node. limpet stops, moves its data aside, "+
		"and starts as the only member\n"+
		"of a new cluster. If k3s is running, it is stopped meanwhile; its pods keep running.\n", source)
	if len(b.peers) > 0 {
		_, _ = fmt.Fprintln(c.App.ErrWriter, "Afterwards, run this on each other member: sudo limpet member rejoin")
	}
	if err := program.Confirm(c, ""); err != nil {
		return made, err
	}
	ctx, w := context.WithoutCancel(c.Context), c.App.ErrWriter
	return made, b.WithoutK3s(c.Context, w, func() error { return b.switchData(ctx, w) })
}

// switchData also starts the service after a failure, with the data that the directory has then.
func (b *board) switchData(ctx context.Context, w io.Writer) error {
	dir := b.Config.DataDir
	err := b.Service.Stop(ctx)
	if err == nil && authmark.Read(dir).State == authmark.Unknown && b.HasAuth(ctx) { // as after an upgrade
		err = authmark.Mark{State: authmark.On}.Save(dir)
	}
	if err != nil {
		return errors.Join(err, b.Service.Restart(ctx))
	}

	folder, err := datadir.UseStaged(dir)
	if err == nil {
		_, _ = fmt.Fprintf(w, "the old data is in %s; delete it once everything works\n", folder)
		err = k3s.Installed().WriteKeys(b.k3sKeys)
	}
	return errors.Join(err, b.StartOnNewData(ctx, w))
}
