package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/cluster/report"
	"limpet/internal/disks"
	"limpet/internal/finding"
	"limpet/internal/platform"
	"limpet/internal/shell"
	"limpet/internal/wait"
	"limpet/server/datadir"
)

// The two functions below print as those of install.sh do, since their lines stand among the script's.

func (c installation) info(format string, args ...any) { c.say("[INFO]  "+format, args...) }

func (c installation) alert(format string, args ...any) {
	_, _ = fmt.Fprintf(c.warnings, "[WARN]  "+format+"\n", args...)
}

func (c installation) warnOfMachine(ctx context.Context) {
	if memory := platform.MemoryBytes() >> 20; memory > 0 && memory < 256 {
		c.alert("this machine has %d MiB of memory; 256 MiB or more is recommended", memory)
	}
	if slices.ContainsFunc(disks.Of(c.dataDir()).Devices, disks.Device.IsCard) {
		c.alert("%s is on an SD card or eMMC: consider another disk. See limpet help slow/sd-cards", c.dataDir())
	}
	if isSynced, _ := Output(ctx, "timedatectl", "show", "-p", "NTPSynchronized", "--value"); isSynced == "no" {
		c.alert("this machine's clock is not synchronised: limpet works, but its logs and history may show wrong times")
	}
}

// waitsToJoin reports whether the member with the report r waits, and has never been in a cluster.
func (c installation) waitsToJoin(r *report.Report) bool {
	id, _ := datadir.ReadIdentity(c.dataDir())
	return r.Waiting != "" && !id.InCluster()
}

// hasFailedToJoin reports whether the member should have joined by now. Founders wait for each other, and a board that
// they have only seen on the local network may belong to another cluster.
func (c installation) hasFailedToJoin(r *report.Report) bool {
	shouldJoin := c.old.BootstrapExpect <= 1 && searches(c.old)
	return c.waitsToJoin(r) && (shouldJoin || r.MayBeRefused())
}

// checkAdmitted returns an error if a node of --join is proven to have another token. A silent one may come later.
func (c installation) checkAdmitted(r *report.Report) error {
	if len(c.old.Join) == 0 || !c.waitsToJoin(r) || !r.IsRefused() {
		return nil
	}
	return errors.New("this node has not joined, since the cluster has another token. Run sudo limpet token show " +
		"on one of its nodes, and repeat this command with that LIMPET_TOKEN")
}

func (c installation) warnOfWaiting(r *report.Report) {
	if i := slices.IndexFunc(r.Findings, finding.Neighbour.Matches); i >= 0 {
		c.alert("%s", printer.Printable(strings.TrimSuffix(r.Findings[i].Text, ".")))
	}
	if c.waitsToJoin(r) && r.SeesOtherToken() {
		c.alert("all nodes of a cluster need the same LIMPET_TOKEN; to change it, run install.sh again")
	}
	if c.hasFailedToJoin(r) && !strings.HasPrefix(r.Waiting, finding.WaitsForClosedPort) {
		c.alert("this node has not joined a cluster yet, and keeps trying. Check that the other node is running, " +
			"that --join has its address, and that LIMPET_TOKEN matches the output of limpet token show on " +
			"that node. In a firewall, " + finding.OpenPorts + ". To correct a setting, run install.sh again")
	}
}

// warnOfDifferences tells a new node at once how it differs from its cluster.
func (c installation) warnOfDifferences(r *report.Report) {
	for _, f := range r.Findings {
		isOpen := finding.MemberOpen.Matches(f) && cmp.Or(f.Member, r.Name) == r.Name // the command is for that node
		if isOpen || finding.SettingsDiffer.Matches(f) {
			c.alert("%s", printer.Printable(strings.TrimSpace(f.Text+" "+f.Remedy+" "+f.Command)))
		}
	}
}

// checkNotApart is for a member that has run alone, has data, and is told to join others: it stays alone. After a
// start, it takes some seconds until it has seen them.
func (c installation) checkNotApart(ctx context.Context, report func() *report.Report) error {
	if installer("FIRST") != "" || !ExpectsOthers(&c.old) {
		return nil
	}
	for range 20 {
		r := report()
		if len(r.Members) == 1 && WhyApart(r) != "" {
			return errors.New(WhyApart(r))
		}
		if len(r.Members) != 1 || installer("STARTED") == "" || !wait.Sleep(ctx.Done(), time.Second) {
			break
		}
	}
	return nil
}

// WhyApart returns why a member stays alone although it was told to join others, or "".
func WhyApart(r *report.Report) string {
	for _, f := range r.Findings {
		if finding.OwnCluster.Matches(f) || finding.SplitBrain.Matches(f) {
			return printer.Sentences(strings.TrimSpace(f.Text + " " + f.Remedy + " " + f.Command))
		}
	}
	return ""
}

const firstCommands = `Next steps, as root:
    %[1]s doctor                          check for problems, and show how to fix them
    %[1]s status                          show the state of the members
    %[1]s console                         show how to open the web console
    %[1]s put greeting hello              write a key
    %[1]s get greeting                    read it
    %[1]s snapshot list                   list the automatic snapshots`

// printNextSteps ends the first installation on a machine, and each later run until the member is in a cluster. r is
// empty if the member was not started.
func (c installation) printNextSteps(r *report.Report) {
	name, limpet := c.serviceName(), installer("COMMAND")
	text, _ := os.ReadFile(cmp.Or(c.old.TokenFile, filepath.Join(c.dataDir(), "token")))
	token, _, _ := strings.Cut(string(text), "\n")
	// A brief output ends with the command to type next. For a founder, that is the one for the next node.
	ofK3s, _ := os.ReadFile(installer("K3S_NEXT")) // only a brief limpet k3s setup writes it

	if c.hasDefaultPort() && !c.old.K3s && installer("K3S") == "" {
		c.info("%s", c.certificateSteps())
	}

	mayGrow := token != "" && !c.hasFailedToJoin(r) && r.Waiting != finding.WaitsForAuth // a new node would be open
	needsFounders := c.old.BootstrapExpect > 1 && c.waitsToJoin(r) && r.Waiting != finding.WaitsForForming
	if needsFounders {
		c.info("In a firewall, %s. If only 2380 is open, add --join %s on the other nodes.",
			finding.OpenPorts, c.joinAddress())
	}
	if isBrief() && mayGrow && needsFounders && len(r.Members) < c.old.BootstrapExpect {
		_, _ = c.out.Write(ofK3s)
		c.printNextBoard(r, token)
		return
	}
	usesAddNode := len(ofK3s) > 0 && (k3s.Installed().HasServer() || !ExpectsOthers(&c.old)) // limpet k3s add-node
	if mayGrow && !usesAddNode {
		c.printNextBoard(r, token)
	}
	if mayGrow && !slices.ContainsFunc(r.Members, func(m report.MemberReport) bool { return m.IsWitness() }) {
		c.printNextWitness()
	}
	switch {
	case len(ofK3s) > 0:
		_, _ = c.out.Write(ofK3s)
	case isBrief() && installer("STARTED") != "":
		c.info("Next, check this node:\n    %s%s doctor", installer("SUDO"), limpet)
	case installer("STARTED") == "" && r.Waiting == "":
		c.info("%s is installed, but was not started", name)
		if token != "" {
			c.info("It already has a token. To build a disk image for several clusters, install with --image")
		}
	case r.Waiting != "":
		c.info("To see whether %s is still waiting, and why, run as root: %s doctor", name, limpet)
	default:
		c.info(firstCommands, limpet)
		if c.old.Backup.Place != "" {
			c.say("    %s backup status                   show how far behind the backup is", limpet)
		}
	}
}

// printNextBoard prints the command with which another board joins, unless the cluster is complete. It shows the token
// only on a terminal, since other outputs are stored.
func (c installation) printNextBoard(r *report.Report, token string) {
	flags, boards := c.nextBoardFlags()
	expectsOthers := ExpectsOthers(&c.old)
	switch {
	case r.Waiting == finding.WaitsForForming:
		return
	case expectsOthers && len(r.Members) >= boards:
		if !isBrief() {
			c.info("The cluster has %d members, and needs no more nodes.", len(r.Members))
		}
		return
	case r.Cluster != "" && r.Leader == "" && len(r.Members) > 1:
		c.info("The cluster has no quorum, so no node can join. Start its other members, " +
			"or see limpet help failed-node/the-data-has-survived-on-another-disk")
		return
	}

	for _, step := range c.JoinSteps() {
		c.info("%s", step)
	}
	if c.old.NotifyURLFile != "" && installer("TERMINAL") == "" {
		c.info("On the next node, first set LIMPET_NOTIFY_URL to the content of this node's %s.", c.old.NotifyURLFile)
	}
	if installer("TERMINAL") != "" {
		c.info("Run this command on the next node. It contains the cluster's token: keep it secret.")
	} else {
		token = HiddenToken
		c.info("Run this command on the next node. Replace TOKEN with the output of limpet token show on this node:")
	}
	variables := c.withSecrets(shell.New(), token)
	if chosen := k3s.Installed().ChosenToken(); c.old.K3s && chosen != "" && installer("TERMINAL") != "" {
		variables = variables.Set("K3S_TOKEN", shell.Literal(chosen))
	} else if c.old.K3s && chosen != "" {
		variables = variables.Set("K3S_TOKEN", shell.FromVariable("K3S_TOKEN"))
	}
	c.say("\n    %s%v %s %s\n", installer("PIPE"), variables, installer("SCRIPT"), shell.Line(flags...))
}

func (c installation) printNextWitness() {
	if !c.old.ExpectWitness && c.old.BootstrapExpect != 2 {
		return
	}
	c.info("The cluster needs a witness to stay available if half of its nodes fail. When all nodes are running, "+
		"create an invite on one node:\n\n"+
		"    (umask 077; %s%s witness invite >invite)\n",
		installer("SUDO"), installer("COMMAND"))
	c.info("Keep that file secret. Move it to a machine that is not one of the nodes, and run there:\n\n"+
		"    %s%s --witness invite\n", installer("PIPE"), installer("SCRIPT"))
}
