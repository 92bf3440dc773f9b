package k3smove

import (
	"context"
	"errors"
	"fmt"

	"limpet/cli/internal/change"
	"limpet/cli/internal/k3s"
	"limpet/cli/printer"
	"limpet/internal/shell"
	"limpet/server/datadir"
)

const seeServers = "see limpet help k3s-move/several-servers"

// stayAloneLine removes the settings with which a member looks for a cluster.
const stayAloneLine = "limpet config set --unset join --unset discover --unset bootstrap-expect --unset expect-witness"

// task says what a set-up has to do.
type task struct {
	from     k3s.Source
	settings map[string]string // of the member
	imports  bool
	follows  bool // another server of the same embedded etcd has imported
	single   bool // k3s gets no leader elections
	unlocks  bool // k3s may need another token and other keys
	releases bool // Nodes have the finalizer of the embedded etcd
	isSetUp  bool // neither service needs a change
}

func (b *board) planSetup(ctx context.Context) (p plan, err error) {
	t, found, err := b.findTask(ctx)
	p.Found = found
	if err != nil {
		return p, err
	}
	const release = "remove the etcd role from the nodes"
	if t.isSetUp {
		p.keepsServices, p.onlyWrites = true, !b.hasK3s
		p.addIf(t.releases, release, b.releaseNodes)
		return p, nil
	}
	if err := b.checkTask(ctx, t); err != nil {
		return p, err
	}
	p.addIf(len(b.otherEtcds) > 0, "transfer leadership of the embedded etcd to another server", b.handOverEtcd)
	p.addIf(b.hasK3s, "stop k3s (pods keep running)", stopK3s)
	p.addIf(t.imports, "copy the data into limpet, and verify the copy",
		func(ctx context.Context) error { return b.importData(ctx, t.settings) })
	restarts := len(t.settings) > 0 || t.imports || b.isResumed() || !b.member.Running
	p.onlyWrites = !b.hasK3s && !restarts
	start := "start limpet with mutual TLS, so that only root and k3s can connect"
	if b.hasOpenPeerPort() {
		start = "start limpet with mutual TLS on its client port"
	}
	p.addIf(restarts, start, func(ctx context.Context) error { return b.startMember(ctx, t.settings) })
	p.addIf(t.follows, "confirm that limpet has all of this server's data", b.checkMovedData)
	text := "write " + k3s.OwnFile()
	if t.single {
		text += ", for one server without leader elections"
	}
	// An agent reads the same files as a server, and does not start with a server's settings.
	p.addIf(!b.store.IsAgent(), text, func(ctx context.Context) error { return b.switchK3s(ctx, t.single) })
	p.addIf(t.unlocks, "give k3s the cluster's token and keys, if it has different ones", b.unlockK3s)
	starts := b.hasK3s && (t.from.Kind != "" || !b.waitsForFounders())
	p.addIf(starts, "start k3s and check that it sees its objects", b.startOnMember)
	p.addIf(t.releases && starts, release, b.releaseNodes)
	switch {
	case starts && b.lacksBackup(t):
		p.Next = []string{"k3s runs on limpet. Next, enable the backup: sudo limpet backup enable PLACE"}
	case starts:
		p.Next = []string{"k3s runs on limpet."}
	case b.hasK3s:
		p.Next = []string{"When limpet runs on all nodes, start the k3s service."}
	}
	return p, b.remember(ctx, t)
}

// lacksBackup reports whether the cluster is known to have no backup. A member that has not joined cannot tell.
func (b *board) lacksBackup(t *task) bool {
	hasBackup := b.report.Backup != nil || b.report.ShippingMember() != nil || b.member.Config.Backup.Place != ""
	return !hasBackup && !t.follows && (b.report.Leader != "" || t.imports)
}

// findTask also returns a description of the board.
func (b *board) findTask(ctx context.Context) (t *task, found string, err error) {
	t = new(task)
	if t.from, err = b.findSource(ctx); err != nil {
		return nil, "", err
	}
	cfg, keeps := b.member.Config, b.c.Bool("no-import")
	if t.settings, err = k3s.MemberSettings(cfg); err != nil {
		return nil, "", err
	}
	moves, uses := t.from.Kind != "", b.store.Uses(b.member)
	isNew := !moves && !uses && !keeps
	t.single = b.isAlone() && (isNew || t.from.Kind == k3s.SQLite || b.store.SingleServer())
	if moves && !keeps && b.waitsForFounders() && len(cfg.Join) == 0 {
		// Founders begin empty. So this one begins alone, and the others join it.
		t.settings["bootstrap-expect"], t.settings["expect-witness"], cfg.BootstrapExpect = "", "", 0
	}
	t.follows = t.from.Kind == k3s.OwnEtcd && !keeps && !b.isAlone()
	t.imports = moves && !keeps && !t.follows
	var data k3s.Data
	if b.hasK3s {
		data = b.heldData(ctx)
	}
	leavesEtcd := t.from.Kind == k3s.OwnEtcd && !t.follows
	t.releases = leavesEtcd || data.HasEtcdFinalizer
	if b.store.IsLockedOut(k3s.Data{Bootstrap: data.Bootstrap}) && b.checkReady(ctx) != nil {
		data.Alive = nil // a restore brings the key of the API server back for some seconds
	}
	isLockedOut := b.store.IsLockedOut(data)
	mayNeedToken := b.hasK3s && !b.isAlone() && len(data.Bootstrap) == 0
	t.unlocks = isLockedOut || mayNeedToken
	if moves {
		t.unlocks = keeps
	}
	hasRun := b.hasK3s && (exists(b.store.TokenFile()) || !uses && change.IsRunning(ctx, "k3s"))
	switch isSetUp := len(t.settings) == 0 && !b.isResumed(); {
	case t.unlocks && isLockedOut && b.findToken(data) == "":
		return nil, "", errNoToken
	case t.unlocks && b.store.HasLostKey(ctx, listKeys, data.Bootstrap, b.findToken(data)):
		return nil, "", fmt.Errorf("the Secrets need the key in %s, and k3s would generate another one. First copy "+
			"that file from another server, the backup or the old disk; see limpet help k3s/encrypt-secrets",
			b.store.SecretsKeyFile())
	case moves:
		return t, fmt.Sprintf("k3s has its data in %v.%s", t.from, b.whatEnds(t.from)), nil
	case isSetUp && !isLockedOut && (b.store.IsAgent() || uses && b.settingsFit(ctx, t.single)):
		t.isSetUp, found = true, "limpet is already set up for k3s, and requires client certificates."
		if !t.releases {
			found += " The setup has nothing to do."
		}
		return t, found, nil
	case hasRun && !keeps && len(data.Bootstrap) == 0 && (!uses || !b.isWaiting() && b.lacksObjects(ctx)):
		return nil, "", fmt.Errorf("k3s has run on this machine, but neither %s nor limpet has its data; mount its "+
			"disk, or see limpet restore --help. To continue without that data, add --no-import",
			b.store.ServerFile("db"))
	case uses:
		return t, "k3s is set to use limpet.", nil
	}
	if held := b.heldData(ctx); len(held.Bootstrap) > 0 {
		return t, "This machine has no k3s data of its own. k3s will use the data in limpet.", nil
	}
	return t, "Found no existing k3s data on this machine.", nil
}

// heldData returns the k3s data in the member, as far as it can be read now.
func (b *board) heldData(ctx context.Context) (data k3s.Data) {
	if b.report.Leader != "" {
		data, _ = b.store.ReadData(ctx, listKeys) // a later step returns the error
	}
	return data
}

// settingsFit reports whether switchK3s would change nothing.
func (b *board) settingsFit(ctx context.Context, single bool) bool {
	return single == b.store.SingleServer() && len(b.store.Problems(ctx, b.member)) == 0 &&
		!b.store.HasOldCertificate(b.member.Config.DataDir) && !b.hasOldSQLite()
}

// whatEnds names the backups that the owner may have relied on.
func (b *board) whatEnds(from k3s.Source) string {
	switch {
	case from.Kind == k3s.SQLite:
		return " That file gets the suffix " + movedSuffix + ": stop any job that copies it."
	case from.Kind == k3s.OwnEtcd && b.store.Value("etcd-s3") == "true":
		return " Its etcd snapshots will stop, including etcd-s3 uploads: use limpet backup enable " +
			"s3://BUCKET/PREFIX instead."
	case from.Kind == k3s.OwnEtcd:
		return " Its etcd snapshots will stop."
	}
	return ""
}

func (b *board) checkTask(ctx context.Context, t *task) error {
	isEmpty := t.from.Kind != "" && !b.isWaiting() && b.member.Running && b.lacksObjects(ctx)
	switch {
	case isEmpty && !b.isAlone():
		return errors.New("you can only import into a single-member cluster, and this one has no k3s data yet. To " +
			"keep this k3s, run limpet-uninstall.sh on the other members, and limpet k3s setup here; then let them " +
			"join. To start empty, run k3s-uninstall.sh and limpet k3s setup")
	case t.imports && !b.isAlone():
		err := fmt.Errorf("k3s has its own data in %v, and you can only import into a single-member cluster. To use "+
			"the data in limpet's cluster instead, run limpet k3s setup --no-import", t.from)
		if len(b.report.Members) <= 1 {
			err = fmt.Errorf("%w. If this node is to be alone, first run:\n    %s", err, printer.ForUser(stayAloneLine))
		}
		return err
	case t.imports:
		return errors.Join(b.checkOnlyServer(ctx, t.from), b.checkReplaceable(ctx))
	case isEmpty:
		return errors.New("limpet has no Kubernetes objects, so k3s would start empty; omit --no-import")
	case (len(t.settings) > 0 || b.isResumed()) && !b.isWaiting():
		return b.checkCanStop(ctx)
	}
	return nil
}

// findSource returns where k3s has its data, unless that is the member. It returns an error if that is not certain.
func (b *board) findSource(ctx context.Context) (k3s.Source, error) {
	from := b.store.Source(b.member)
	if err := b.store.CheckOwnFileCounts(); err != nil {
		return from, err
	}
	if b.store.Uses(b.member) && !b.isWaiting() {
		objects, err := b.firstKey(ctx, b.store.Prefix(), 0)
		switch {
		case b.isResumed() && b.stored.From.Kind == "": // the member may still run with its old settings
		case err != nil && b.report.Leader != "":
			return from, fmt.Errorf("limpet is running, but its keys cannot be read: %w. If it requires a password, "+
				"give k3s a certificate (see limpet help security); otherwise run limpet doctor", err)
		case err != nil, !b.member.Running && !b.isResumed():
			return from, errors.New("k3s is set to use limpet's port, but limpet does not answer there; wait, or run " +
				"limpet doctor. If etcd uses that port, see limpet help k3s-move/other-datastores")
		case len(objects.Kvs) == 0: // the settings were written without an import
			if has, _ := b.store.HasObjects(ctx); has {
				return from, errors.New("k3s uses another local store; see limpet help k3s-move/other-datastores")
			}
			from = k3s.WithoutOwnFile().LeftBehind(b.member)
		}
		if from.Kind != "" && k3s.WithoutOwnFile().Uses(b.member) {
			return from, fmt.Errorf("k3s has its data in %v; first remove datastore-endpoint from its settings", from)
		}
	}
	if from.Kind != "" && !b.hasK3s {
		return from, fmt.Errorf("k3s has data in %v, but no service is named k3s; migrate it with limpet "+
			"import and limpet k3s-config", from)
	}
	return from, nil
}

// checkOnlyServer returns an error if another server could write to the old datastore after the copy.
func (b *board) checkOnlyServer(ctx context.Context, from k3s.Source) error {
	if from.Kind == k3s.External {
		if _, err := b.oldStore().HasObjects(ctx); err != nil {
			return fmt.Errorf("%v cannot be read: %w; see limpet help k3s-move/other-datastores", from, err)
		}
		if warnings, err := b.oldStore().CheckSingleServer(ctx); err != nil || len(warnings) > 0 {
			return fmt.Errorf("another API server uses %v; %s", from, seeServers)
		}
	}
	if from.Kind != k3s.OwnEtcd {
		return nil
	}
	nodes, err := b.etcdNodes(ctx)
	if err != nil && (!b.isResumed() || b.stored.HasOthers) {
		return fmt.Errorf("k3s must be running here and on a majority of the servers, to list its etcd members: %w. "+
			"If another server is already migrated, run the command that limpet k3s add-node prints "+
			"on that server", err)
	}
	// A server without an agent has no Node. So the Nodes decide only if etcd does not answer.
	if err := b.findOtherEtcds(ctx); len(nodes) > 1 || !errors.Is(err, errEtcdSilent) {
		return err
	}
	return nil
}

// lacksObjects reports whether the member is known to have no objects of Kubernetes.
func (b *board) lacksObjects(ctx context.Context) bool {
	objects, err := b.firstKey(ctx, b.store.Prefix(), 0)
	return err == nil && len(objects.Kvs) == 0
}

// oldStore returns k3s's settings for the source.
func (b *board) oldStore() k3s.Datastore {
	if b.store.Uses(b.member) {
		return k3s.WithoutOwnFile()
	}
	return b.store
}

// checkReplaceable returns an error unless an import may replace the member's data.
func (b *board) checkReplaceable(ctx context.Context) error {
	dir := b.member.Config.DataDir
	isFounder := b.member.Running && b.report.Cluster == "" && b.report.Waiting != ""
	if isFounder || datadir.InspectForRestore(dir) == nil || b.isResumed() && b.stored.Imported {
		return nil
	}
	keys, err := b.firstKey(ctx, "", 0)
	if err != nil || !b.member.Running || len(keys.Kvs) > 0 {
		empty := b.node.Service.Command("stop") + " && limpet member erase --data-dir " + shell.Word(dir)
		if b.seeksOthers() { // the emptied member would wait for them
			empty += " && " + stayAloneLine
		}
		if len(b.heldData(ctx).Bootstrap) > 0 {
			empty = "limpet k3s reset"
		}
		return fmt.Errorf("limpet already has data. To run k3s on that data, add --no-import. To delete it and "+
			"import the k3s data, first run this, and then repeat the setup:\n    %s", printer.ForUser(empty))
	}
	b.isUnused = keys.Header.Revision <= 1
	return nil
}
