package history

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/api/keyhistory"
	"limpet/cli/cmd/history/revert"
	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/internal/plural"
	"limpet/sqlstore"
)

// RevertCommand returns limpet revert.
func RevertCommand() *cli.Command {
	return historySubcommand(cmdline.Declare(cmdline.Removes, &cli.Command{
		Name:      "revert",
		Usage:     "undo a mistake: a kubectl or Helm command, or changes to a namespace or keys",
		ArgsUsage: "[KEY | KIND/NAME]",
		Description: "Use this if the wrong thing was deleted or changed, and the cluster works. limpet undelete\n" +
			"brings back only one key. limpet restore takes all data back, and drops all later writes.\n\n" +
			"Without arguments, the command lists what people have changed, and lets you pick a row. With\n" +
			"--at or --rev, it rolls a namespace, an object or keys back to that point. It shows what it\n" +
			"will create, change and delete, asks for confirmation, and then writes to the running cluster.\n\n" +
			"    limpet revert\n" +
			"    limpet revert --since 24h\n" +
			"    limpet revert --change 4712\n" +
			"    limpet revert --namespace shop --at 14:02\n" +
			"    limpet revert deployment/web -n shop --at 10m\n" +
			"    limpet revert --prefix config/ --rev 4711 --keep-new --yes\n\n" +
			"In Kubernetes, it writes only what is known to be safe, and lists what it leaves out. Data\n" +
			"on a deleted volume is not restored. A key that changes during the revert is not overwritten.\n" +
			"If the result is incomplete, the exit code is 1.\n\n" + timeHelp,
		Flags: historyFlags(
			&cli.Int64Flag{Name: "change", DefaultText: "none",
				Usage: "undo one change; limpet revert lists the `NUMBER` of each change"},
			&cli.StringFlag{Name: "since", Usage: "list the changes from this revision on, or after this TIME"},
			&cli.BoolFlag{Name: "all", Usage: "list all changes; this reads the whole backup"},
			&cli.BoolFlag{Name: "prefix", Usage: "all keys that begin with KEY"},
			&cli.BoolFlag{Name: "force", Usage: "with --yes, allow an empty prefix, which reverts all keys"},
			&cli.StringFlag{Name: "namespace", Aliases: []string{"n"},
				Usage: "revert this Kubernetes namespace with all its objects; with KIND/NAME, " +
					"the namespace of that object"},
			&cli.StringFlag{Name: "at", Usage: "roll back to this TIME"},
			&cli.StringFlag{Name: "rev", Usage: "roll back to this revision"},
			&cli.BoolFlag{Name: "keep-new", Usage: "do not delete keys that were created after that time or revision"},
			&cli.BoolFlag{Name: "delete-all", Usage: "allow a revert that deletes all selected keys, " +
				"because none existed at the chosen time"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show what would be written, with every key"},
			program.YesFlag(),
			printer.OutputFlag()),
	}), 0, 1, runRevert)
}

// reverter is one run of limpet revert.
type reverter struct {
	c      *cli.Context
	h      *historyClient
	scope  revert.Scope
	since  historyPoint // of the list; zero: its first rows
	then   *state
	newest revert.State // shows where Kubernetes has its keys
	plan   *revert.Plan
	row    *revert.Episode // gives the point; nil if the user has given one

	isUnscoped   bool  // the user has named neither keys nor a namespace
	undoRevision int64 // the one before the first write; 0: nothing was written
	lastRevision int64 // of the last write
	isUnanswered bool  // a further transaction may have been written
}

func runRevert(c *cli.Context, h *historyClient, args []string) error {
	scope, err := parseScope(c, args)
	if err != nil {
		return cmdline.NewUsageError(err)
	}
	point, err := parseRevOrAt(c.String("rev"), c.String("at"), time.Now())
	if err != nil {
		return err
	}
	r := &reverter{c: c, h: h, scope: scope, isUnscoped: len(args) == 0 && scope.Namespace == ""}
	if r.since, err = parseSince(c); err != nil {
		return cmdline.NewUsageError(err)
	}
	// The list, the plan and the values are in the same objects. An idle Kubernetes uploads about 7 MiB a day.
	h.cacheBytes = objectCacheBytes()
	if r.newest, err = h.newestKeys(c.Context); err != nil {
		return err
	}
	if err := r.resolveObject(point); err != nil {
		return err
	}
	if point == (historyPoint{}) || c.IsSet("change") {
		if r.scope.Prefix {
			if err := r.scope.FindRoot(c.Context, r.newest); err != nil {
				return err
			}
		}
		find := r.chooseEpisode
		if c.IsSet("change") {
			find = r.findEpisode
		}
		episode, err := find()
		if episode == nil {
			return err
		}
		r.scope = r.scopeOfRow(episode)
		r.scope.KeepsLater = point == historyPoint{}
		if point == (historyPoint{}) {
			r.row, point = episode, historyPoint{rev: episode.Revision - 1}
		}
	}
	if err := r.makePlan(point); err != nil {
		return err
	}
	if !r.asJSON() {
		r.printPlan(c.App.Writer)
	}
	if len(r.plan.Steps) > 0 && !c.Bool("dry-run") {
		if err := r.confirm(); err != nil {
			return err
		}
		err = r.apply()
	}
	return r.finish(err)
}

// scopeOfRow returns the keys of a row in the list of r.scope. A row that has changed a namespace is taken whole.
func (r *reverter) scopeOfRow(e *revert.Episode) revert.Scope {
	return revert.Scope{Key: r.scope.Key, Prefix: r.scope.Prefix, Episode: e}
}

func (r *reverter) asJSON() bool { return r.c.String("output") == "json" }

func parseScope(c *cli.Context, args []string) (revert.Scope, error) {
	scope := revert.Scope{Key: strings.Join(args, ""), Prefix: c.Bool("prefix"), Namespace: c.String("namespace")}
	isUnscoped := len(args) == 0 && !scope.Prefix && !c.IsSet("namespace")
	hasEmptyPrefix := scope.Prefix && len(args) > 0 // which means all keys
	isUnchecked := c.Bool("yes") && !c.Bool("force") && !c.Bool("dry-run")
	wantsList := !c.IsSet("at") && !c.IsSet("rev") && !c.Bool("yes")
	namespaceErr := checkNamespace(c)
	switch {
	case isUnscoped && (c.IsSet("change") || wantsList):
		return revert.Scope{Prefix: true}, nil
	case c.IsSet("change") && len(args) == 0:
		return scope, errors.New("--change replaces --namespace, unless you also name an object")
	case c.IsSet("namespace") && (scope.Prefix || len(args) > 0 && strings.Count(scope.Key, "/") != 1):
		return scope, errors.New("--namespace replaces KEY and --prefix; name one object as in deployment/web -n shop")
	case namespaceErr != nil:
		return scope, namespaceErr
	case hasEmptyPrefix && scope.Key == "" && isUnchecked:
		return scope, errors.New("the prefix is empty, so this would revert all keys; if you mean that, add --force")
	case scope.Namespace == "" && scope.Key == "" && !hasEmptyPrefix:
		return scope, errors.New("say what to revert: KEY, --prefix KEY or --namespace NAME; see limpet revert --help")
	}
	return scope, nil
}

func parseSince(c *cli.Context) (historyPoint, error) {
	switch {
	case !c.IsSet("since") && c.Bool("all"):
		return historyPoint{rev: sqlstore.Initial}, nil
	case !c.IsSet("since"):
		return historyPoint{}, nil
	case c.Bool("all") || c.IsSet("at") || c.IsSet("rev") || c.IsSet("change"):
		return historyPoint{}, errors.New("--since only lists changes, so it cannot be combined with --all, --at, " +
			"--rev and --change")
	}
	point, err := parseHistoryPoint(c.String("since"), time.Now())
	if err != nil {
		return point, fmt.Errorf("--since: %w", err)
	}
	return point, nil
}

// resolveObject replaces KIND/NAME by the key of that object. Without --namespace, it may also be a plain key. It is
// one if the member knows that key or shows no keys of Kubernetes, or if the key existed at point.
// It also finds the root of an object or a namespace.
func (r *reverter) resolveObject(point historyPoint) error {
	ctx, name, namespace := r.c.Context, r.scope.Key, r.scope.Namespace
	if namespace == "" && r.isPlainKey(name, point) {
		return nil
	}
	roots, err := r.h.searchRoots(ctx, r.newest, point)
	if name == "" || err != nil {
		r.scope.Roots = roots
		return err
	}

	key, err := objectKey(ctx, r.newest, roots, objectName{name, namespace})
	switch whole, isNamespace := strings.CutPrefix(key, revert.Scope{Roots: roots}.NamespaceKey()); {
	case isNamespace:
		r.scope = revert.Scope{Namespace: whole, Roots: roots}
	case key != "":
		r.scope = revert.Scope{Key: key, Roots: roots}
	}
	return err
}

func (r *reverter) isPlainKey(key string, point historyPoint) (isKnown bool) {
	if r.scope.Prefix || !(objectName{text: key}).hasForm() {
		return true
	}
	search := changeSearch{keys: keyRange{key: key}, limit: 1}
	err := search.readMember(r.c.Context, r.h, 0, func(*keyhistory.Change) error {
		isKnown = true
		return nil
	})
	if isKnown || err != nil {
		return true
	}
	then, err := r.h.stateAt(r.c.Context, point, search.keys)
	if err != nil {
		return false // makePlan reports it
	}
	found, _, err := earlierKeys{then}.Keys(r.c.Context, key, "")
	return len(found) > 0 || err != nil
}

// makePlan reads both states. It refuses a point that the user has probably not meant.
func (r *reverter) makePlan(point historyPoint) (err error) {
	ctx := r.c.Context
	if err := r.scope.FindRoot(ctx, r.newest); err != nil {
		return err
	}
	if r.then == nil || r.then.Revision != point.rev { // findEpisode may have read it
		if r.then, err = r.h.stateAt(ctx, point, rangeOf(r.scope.Surroundings())); err != nil {
			return err
		}
	}
	r.plan, err = revert.NewPlan(ctx, r.scope, r.c.Bool("keep-new"), earlierKeys{r.then}, runningCluster{r.h})
	if err != nil {
		return err
	}
	deleted := len(r.stepsWith(func(s *revert.Step) bool { return s.Action == revert.Delete }))
	mayBeCopy := r.row != nil && (r.row.MayBeCopy() || !r.plan.ExistedThen && !r.row.NamesWriter())
	const findPoint = "; without --at and --rev, this command shows the last changes"
	switch {
	case r.plan.BeingDeletedThen:
		return fmt.Errorf("the deletion of %s had already begun at %s%s", r.scopeText(), r.pointText(), findPoint)
	case mayBeCopy && deleted > 0 && !r.c.Bool("delete-all"):
		return fmt.Errorf("this would delete %s, which may come from an import or a copy. If that is intended, "+
			"add --delete-all, and check the plan", keysText(deleted))
	case r.plan.ExistedThen, r.scope.Episode != nil:
	case !r.plan.ExistsNow || r.scope.Namespace != "":
		return fmt.Errorf("%s did not exist at %s%s", r.scopeText(), r.pointText(), findPoint)
	case !r.c.Bool("delete-all") && len(r.plan.Steps) > 0:
		return fmt.Errorf("%s did not exist at %s, so this would only delete keys; "+
			"choose a later time, or add --delete-all",
			r.scopeText(), r.pointText())
	}
	return nil
}

// confirm returns an error unless the user agrees.
func (r *reverter) confirm() error {
	if r.c.Bool("yes") {
		return nil
	}
	if !printer.IsTerminal(os.Stdin) {
		return errors.New("nothing was written, since there is no terminal for a confirmation; add --yes")
	}
	if r.asJSON() {
		r.printPlan(r.c.App.ErrWriter)
	}
	if answer := r.ask("Write this? [y/N] "); answer != "y" && answer != "yes" {
		return errors.New("nothing was written")
	}
	return nil
}

// ask returns the line that the user types on the terminal, in lower case.
func (r *reverter) ask(question string) string {
	_, _ = fmt.Fprint(r.c.App.ErrWriter, question)
	line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
	return strings.ToLower(strings.TrimSpace(line))
}

// apply writes the plan. A signal ends it with an error, so that the user learns how to go on.
func (r *reverter) apply() error {
	ctx, stop := signal.NotifyContext(r.c.Context, os.Interrupt, syscall.SIGTERM)
	defer stop()
	key, _ := r.scope.Range()
	before, err := r.h.readRange(ctx, key)
	if err != nil {
		return r.h.Explain(r.h.Endpoints[0], err)
	}
	showsProgress := printer.IsTerminal(os.Stderr)
	err = r.plan.Apply(ctx, func(rev int64, steps int) {
		r.undoRevision = min(cmp.Or(r.undoRevision, rev), rev-1)
		r.lastRevision = max(r.lastRevision, rev)
		if showsProgress {
			_, _ = fmt.Fprintf(os.Stderr, "\rwriting: %d of %s", steps, plural.Count(len(r.plan.Steps), "key"))
		}
	})
	if err == nil && slices.ContainsFunc(r.plan.Steps, (*revert.Step).IsWatched) {
		if showsProgress {
			_, _ = fmt.Fprintf(os.Stderr, "\r\x1b[Kwritten; watching for %s how Kubernetes reacts", revert.WatchTime)
		}
		err = r.plan.LookAfterwards(ctx)
	}
	if showsProgress {
		_, _ = fmt.Fprint(os.Stderr, "\r\x1b[K")
	}
	_, r.isUnanswered = errors.AsType[revert.UnansweredError](err)
	if r.isUnanswered { // that transaction may be older than those with an answer
		r.undoRevision = before.Header.Revision
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// lacksBackup reports whether the cluster is known to have no backup.
func (r *reverter) lacksBackup() bool {
	report, err := connect.FetchReport(r.c.Context, r.h.Client)
	return err == nil && report.ShippingMember() == nil
}
