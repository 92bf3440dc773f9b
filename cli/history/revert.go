package history

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"limpet/cli/cmdline"
	"limpet/cli/connect"
	"limpet/cli/internal/revert"
	"limpet/cli/printer"
	"limpet/internal/plural"
)

// RevertCommand returns limpet revert.
func RevertCommand() *cli.Command {
	return historySubcommand(&cli.Command{
		Name:      "revert",
		Usage:     "undo a deletion or change: of a key, a prefix, or a namespace of Kubernetes",
		ArgsUsage: "[KEY]",
		Description: "Makes keys what they were, by ordinary writes to the running cluster. It shows what it\n" +
			"will create, change and delete, and asks. Without --at or --rev, it writes nothing: it\n" +
			"shows the last changes, and prints the command that undoes the newest.\n\n" +
			"    limpet revert --namespace shop\n" +
			"    limpet revert --namespace shop --at 14:02\n" +
			"    limpet revert /registry/configmaps/shop/settings --at 10m\n" +
			"    limpet revert --prefix config/ --rev 4711 --keep-new --yes\n\n" +
			"A key that changes in the meantime is not overwritten, and the exit code is then 1.\n" +
			"After an interruption, repeat the command with the --rev that it has printed.\n\n" +
			"In Kubernetes, it leaves out what controllers make again, such as their Pods. Data on\n" +
			"a deleted volume does not come back.\n\n" + timeHelp,
		Flags: historyFlags(
			&cli.BoolFlag{Name: "prefix", Usage: "all keys that begin with KEY"},
			&cli.StringFlag{Name: "namespace", Aliases: []string{"n"},
				Usage: "in place of KEY: this namespace of Kubernetes, and all objects in it"},
			&cli.StringFlag{Name: "at", Usage: "go back to this TIME"},
			&cli.StringFlag{Name: "rev", Usage: "go back to this revision"},
			&cli.BoolFlag{Name: "keep-new", Usage: "do not delete keys that were created since"},
			&cli.BoolFlag{Name: "delete-all", Usage: "go on if none of the keys existed then, so that all are deleted"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show what would be written, with every key"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask"},
			printer.OutputFlag()),
	}, 0, 1, runRevert)
}

// reverter is one run of limpet revert.
type reverter struct {
	c     *cli.Context
	h     *historyClient
	scope revert.Scope
	then  *state
	plan  *revert.Plan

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
	r := &reverter{c: c, h: h, scope: scope}
	if point == (historyPoint{}) {
		return r.suggestPoint()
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

func (r *reverter) asJSON() bool { return r.c.String("output") == "json" }

var namespaceName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`)

func parseScope(c *cli.Context, args []string) (revert.Scope, error) {
	scope := revert.Scope{Key: strings.Join(args, ""), Prefix: c.Bool("prefix"), Namespace: c.String("namespace")}
	switch {
	case c.IsSet("namespace") && (len(args) > 0 || scope.Prefix):
		return scope, errors.New("--namespace replaces KEY and --prefix; one object has a key such as " +
			"/registry/configmaps/NAMESPACE/NAME")
	case c.IsSet("namespace") && !namespaceName.MatchString(scope.Namespace):
		return scope, cmdline.InvalidValue("namespace", scope.Namespace, "the name of a namespace, such as default")
	case scope.Namespace == "" && (len(args) == 0 || scope.Key == "" && !scope.Prefix):
		return scope, errors.New("say what to revert: KEY, --prefix KEY or --namespace NAME; see limpet revert --help")
	}
	return scope, nil
}

// makePlan reads both states. It refuses a point that the user has probably not meant.
func (r *reverter) makePlan(point historyPoint) (err error) {
	ctx := r.c.Context
	var read keyRange
	read.key, read.end = r.scope.Range()
	if strings.HasPrefix(r.scope.Key, revert.Registry) {
		read = prefixRange(revert.Registry) // an object may need others
	}
	if r.then, err = r.h.stateAt(ctx, point, read); err != nil {
		return err
	}
	r.plan, err = revert.NewPlan(ctx, r.scope, r.c.Bool("keep-new"), earlierKeys{r.then}, runningCluster{r.h})
	if err != nil {
		return err
	}
	const findPoint = "; without --at and --rev, this command shows the last changes"
	switch {
	case r.plan.BeingDeletedThen:
		return fmt.Errorf("the deletion of %s had already begun at %s%s", r.scopeText(), r.pointText(), findPoint)
	case r.plan.ExistedThen:
	case !r.plan.ExistsNow || r.scope.Namespace != "":
		return fmt.Errorf("%s did not exist at %s%s", r.scopeText(), r.pointText(), findPoint)
	case !r.c.Bool("delete-all") && len(r.plan.Steps) > 0:
		return fmt.Errorf("%s did not exist at %s, so this would only delete; choose a later time, or add --delete-all",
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
		return errors.New("nothing was written, since there is no terminal to ask; add --yes")
	}
	if r.asJSON() {
		r.printPlan(r.c.App.ErrWriter)
	}
	_, _ = fmt.Fprint(r.c.App.ErrWriter, "Write this? [y/N] ")
	line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return errors.New("nothing was written")
	}
	return nil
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
		if r.undoRevision == 0 {
			r.undoRevision = rev - 1
		}
		r.lastRevision = rev
		if showsProgress {
			_, _ = fmt.Fprintf(os.Stderr, "\rwriting: %d of %s", steps, plural.Count(len(r.plan.Steps), "key"))
		}
	})
	if showsProgress {
		_, _ = fmt.Fprint(os.Stderr, "\r\x1b[K")
	}
	_, r.isUnanswered = errors.AsType[unansweredError](err)
	if r.isUnanswered && r.undoRevision == 0 {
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
