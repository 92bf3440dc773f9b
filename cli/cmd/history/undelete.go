package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/api/keyhistory"
	"limpet/backup"
	"limpet/cli/cmd/history/revert"
	"limpet/cli/printer"
	"limpet/internal/plural"
	"limpet/sqlstore"
)

// UndeleteCommand returns limpet undelete.
func UndeleteCommand() *cli.Command {
	return historySubcommand(&cli.Command{
		Name:      "undelete",
		Usage:     "after a mistake with one key: bring back its earlier value",
		ArgsUsage: "KEY[@REV] | KIND/NAME[@REV]",
		Description: "Use this if one key was deleted or overwritten, and you know its name. For a namespace, or\n" +
			"all that a command has changed, use limpet revert. To take all data back, use limpet restore.\n\n" +
			"Writes the value that KEY had at revision REV. If KEY was deleted at REV, it writes\n" +
			"the value from just before. Without @REV, it uses the newest deletion in history. This\n" +
			"is an ordinary put, with a new revision. It fails if the key exists. With\n" +
			"--force, it replaces the current value, unless the key changes while the command runs. The\n" +
			"lease is not restored, so the key does not expire.\n\n" +
			"    limpet undelete config/region\n" +
			"    limpet undelete config/region@4711 --force\n" +
			"    limpet undelete configmap/prices -n shop\n" +
			"    limpet undelete odd@1 --rev 4711\n\n" + objectHelp +
			"With --rev, the whole argument is the key. A Kubernetes object must pass the checks of\n" +
			"limpet revert. To restore its dependent objects too, use limpet revert.\n\n" + backupHelp,
		Flags: historyFlags(
			&cli.StringFlag{Name: "rev", Usage: "the revision to restore; " +
				"use this flag instead of @REV if the key itself ends with @ and a number"},
			namespaceFlag(),
			&cli.BoolFlag{Name: "force", Usage: "replace the value if the key exists"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show what would be written"},
			printer.OutputFlag()),
	}, 1, 1, runUndelete)
}

// undeleteResult is what limpet undelete prints as JSON.
type undeleteResult struct {
	Key         *string `json:"key,omitempty"`
	KeyBase64   []byte  `json:"key_base64,omitempty"`
	From        int64   `json:"from_revision"` // which had put the value
	Revision    int64   `json:"revision,omitempty"`
	Size        int     `json:"size_bytes"`
	LeaseBefore int64   `json:"lease_before,omitempty"` // the new version has no lease
	DryRun      bool    `json:"dry_run,omitempty"`
}

func runUndelete(c *cli.Context, h *historyClient, args []string) error {
	key, rev, err := parseKeyAtRevision(args[0], c.String("rev"))
	if err != nil {
		return err
	}
	object, err := parseObjectName(c, key)
	if err != nil {
		return err
	}
	key, doubt, err := h.keyOf(c.Context, object)
	if err != nil {
		return err
	}
	if doubt != nil {
		return fmt.Errorf("%s may be a plain key in the backup, which cannot be read: %w; "+
			"if you mean the Kubernetes object, add -n default", printer.Printable(object.text), doubt)
	}

	now, err := h.readRange(c.Context, key)
	if err != nil {
		return h.Explain(h.Endpoints[0], err)
	}
	unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", 0)
	if len(now.Kvs) > 0 {
		there := now.Kvs[0]
		if !c.Bool("force") {
			return fmt.Errorf("%s has existed since revision %d; --force replaces it with the earlier value",
				printer.Printable(key), there.CreateRevision)
		}
		unchanged = clientv3.Compare(clientv3.ModRevision(key), "=", there.ModRevision)
	}
	if rev == 0 {
		if rev, err = h.newestDeletion(c.Context, key, len(now.Kvs) > 0); err != nil {
			return err
		}
	}
	old, rev, err := h.valueAt(c.Context, key, rev)
	if err != nil {
		return err
	}
	name := printer.NewJSONBytes([]byte(key))
	done := undeleteResult{Key: name.Text, KeyBase64: name.Base64, From: old.ModRevision, Size: len(old.Value), LeaseBefore: old.Lease, DryRun: c.Bool("dry-run")}
	scope := revert.Scope{Key: key, Alone: true}
	if err := scope.FindRoot(c.Context, runningCluster{h}); err != nil {
		return err
	}
	switch {
	case scope.Roots.IsKubernetes(old):
		done.Revision, err = undeleteObject(c, h, scope, rev)
	case !done.DryRun:
		done.Revision, err = h.putIfUnchanged(c.Context, key, string(old.Value), unchanged)
	}
	if err != nil {
		return err
	}
	return printUndeleted(c, key, done)
}

// undeleteObject reverts one object of Kubernetes to rev, and returns the revision of its write; 0 if there was none.
func undeleteObject(c *cli.Context, h *historyClient, scope revert.Scope, rev int64) (int64, error) {
	r := &reverter{c: c, h: h, scope: scope, newest: runningCluster{h}}
	if err := r.makePlan(historyPoint{rev: rev}); err != nil {
		return 0, err
	}
	exists := r.plan.ExistsNow && !c.Bool("force")
	if len(r.plan.LeftOut) > 0 || exists {
		r.printPlan(c.App.ErrWriter)
		return 0, fmt.Errorf("%s cannot be restored safely, so nothing was written", printer.Printable(scope.Key))
	}
	if c.Bool("dry-run") {
		return 0, nil
	}
	err := r.incomplete(r.apply())
	return r.lastRevision, err
}

// parseKeyAtRevision parses KEY[@REV]. The revision is 0 if there is none.
func parseKeyAtRevision(word, rev string) (key string, at int64, err error) {
	key = word
	if rev == "" {
		if i := strings.LastIndexByte(word, '@'); i >= 0 && i+1 < len(word) && strings.Trim(word[i+1:], "0123456789") == "" {
			key, rev = word[:i], word[i+1:]
		}
	}
	if key == "" {
		return "", 0, errors.New("KEY is empty; give a key")
	}
	if rev == "" {
		return key, 0, nil
	}
	at, err = parseRevision(rev)
	return key, at, err
}

// valueAt returns key as it was at rev or, if it was deleted at rev, just before. It also returns that revision.
func (h *historyClient) valueAt(ctx context.Context, key string, rev int64) (*mvccpb.KeyValue, int64, error) {
	for _, at := range []int64{rev, rev - 1} {
		if at < 1 {
			break
		}
		s, err := h.stateAtRevision(ctx, at, keyRange{key: key})
		if err != nil {
			return nil, 0, err
		}
		kv, err := s.Values(ctx, []string{key})()
		if kv != nil || err != nil {
			return kv, at, err
		}
	}
	return nil, 0, fmt.Errorf("%s did not exist at revision %d, nor just before; limpet history shows when it existed",
		printer.Printable(key), rev)
}

// newestDeletion returns the revision of the newest deletion of key, in the member's history or else in the backup.
func (h *historyClient) newestDeletion(ctx context.Context, key string, exists bool) (newest int64, err error) {
	if h.onlyBackup() {
		return h.deletionInBackup(ctx, key, exists, 0)
	}
	s := changeSearch{keys: keyRange{key: key}}
	err = s.readMember(ctx, h, 0, func(c *keyhistory.Change) error {
		if c.Version == 0 {
			newest = c.Revision
		}
		return nil
	})
	name, floor := printer.Printable(key), s.head.Floor
	switch {
	case err != nil, newest > 0:
		return newest, err
	case floor <= 0:
		return 0, fmt.Errorf("%s was never deleted; give a revision from limpet history, as in KEY@REV", name)
	}
	if newest, err = h.deletionInBackup(ctx, key, exists, floor); err != nil {
		compacted := fmt.Errorf("%s was not deleted since revision %d; older changes are compacted", name, floor)
		return 0, withBackupError(compacted, err)
	}
	return newest, nil
}

// deletionInBackup returns the revision of the newest deletion of key below floor, or in the whole backup if that is
// 0. It returns an error if a later one may be missing there.
func (h *historyClient) deletionInBackup(ctx context.Context, key string, exists bool, floor int64) (int64, error) {
	b, err := h.openBackup(ctx)
	if err != nil {
		return 0, err
	}
	var found *sqlstore.Row
	search := backup.Search{Span: keyRange{key: key}.span(), To: floor - 1, IsOldest: func(row *sqlstore.Row) bool {
		// If the key is gone, its last change counts: an older deletion would bring back an older value.
		if row.Tombstone() || !exists {
			found = row
		}
		return found != nil
	}}
	if floor == 0 {
		newest, err := b.find(ctx, historyPoint{})
		if err != nil {
			return 0, err
		}
		search.To = newest.Revision
	}
	var missing []backup.Range
	err = b.read(func() (err error) {
		missing, err = b.Changes(ctx, search, func(*sqlstore.Update) error { return nil })
		return err
	})
	switch {
	case err != nil:
		return 0, err
	case found == nil && len(missing) > 0:
		return 0, fmt.Errorf("no deletion was found, but %s", b.missingText(missing[len(missing)-1]))
	case found == nil:
		return 0, errors.New("the backup has no deletion of it")
	case len(missing) > 0:
		return 0, fmt.Errorf("%s; give --rev %d for the last value in the backup",
			b.missingText(missing[len(missing)-1]), found.ID.Rev())
	case !found.Tombstone():
		return 0, fmt.Errorf("the backup ends before the deletion; give --rev %d for the last value in the backup",
			found.ID.Rev())
	}
	return found.ID.Rev(), nil
}

// putIfUnchanged puts value if the condition unchanged holds, and returns the new revision.
func (h *historyClient) putIfUnchanged(ctx context.Context, key, value string, unchanged clientv3.Cmp) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	client, err := h.sharedEtcdClient()
	if err != nil {
		return 0, h.Explain(h.Endpoints[0], err)
	}
	resp, err := client.Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, value)).Commit()
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.Unavailable {
			return 0, fmt.Errorf("the value may or may not have been written, see limpet history: %w", h.Explain(h.Endpoints[0], err))
		}
		return 0, h.Explain(h.Endpoints[0], err)
	}
	if !resp.Succeeded {
		return 0, fmt.Errorf("%s has changed in the meantime, so nothing was written; check limpet history, and try again", printer.Printable(key))
	}
	return resp.Header.Revision, nil
}

func printUndeleted(c *cli.Context, key string, done undeleteResult) error {
	if c.String("output") == "json" {
		return json.NewEncoder(c.App.Writer).Encode(done)
	}
	value := fmt.Sprintf("its value from revision %d (%s)", done.From, plural.Count(done.Size, "byte"))
	text := fmt.Sprintf("restored %s at revision %d, to %s", printer.Printable(key), done.Revision, value)
	if done.Revision == 0 {
		text = fmt.Sprintf("%s is already as in revision %d", printer.Printable(key), done.From)
	}
	if done.DryRun {
		text = fmt.Sprintf("this would restore %s to %s", printer.Printable(key), value)
	}
	if done.LeaseBefore != 0 {
		text += fmt.Sprintf("; its lease %016x is not restored", done.LeaseBefore)
	}
	_, err := fmt.Fprintln(c.App.Writer, text)
	return err
}
