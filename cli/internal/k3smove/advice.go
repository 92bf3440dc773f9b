package k3smove

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"limpet/cli/internal/change"
	"limpet/cli/internal/k3s"
	"limpet/cli/internal/program"
	"limpet/cli/printer"
	"limpet/internal/finding"
)

// nextCommands looks at the board again after a set-up, and returns what the user has to run next.
func (b *board) nextCommands(ctx context.Context) (lines []string, err error) {
	now, err := examine(b.c)
	if err != nil {
		return nil, err
	}
	for _, f := range now.report.Findings {
		if finding.KubernetesOpen.Matches(f) {
			lines = append(lines, "The port of "+printer.Printable(f.Member)+" is open. Run there: sudo "+f.Command)
		}
	}
	if len(b.otherEtcds) > 0 {
		ch, err := change.Begin(b.file, io.Discard, io.Discard)
		if err != nil {
			return nil, err
		}
		line, err := now.joinLine(ch, printer.IsTerminal(os.Stdout))
		return append(lines, "Migrate each other server with this command; limpet token show prints the secret token:",
			indented(line)), err
	}
	if b.hasK3s || b.store.IsAgent() {
		return lines, nil
	}
	install, err := now.prepareInstall(ctx)
	return append(lines, install...), err
}

// prepareInstall writes what k3s's installer needs, and returns the lines that tell the user how to run it.
func (b *board) prepareInstall(ctx context.Context) (lines []string, err error) {
	data, err := b.readData(ctx)
	if err != nil {
		return nil, err
	}
	if b.isWaiting() && !b.waitsForFounders() {
		return []string{"When limpet has joined, run this to get the k3s install command: sudo limpet k3s setup"}, nil
	}
	install := k3s.Install{Token: b.findToken(data), ShowsSecrets: printer.IsTerminal(os.Stdout)}
	line, lines := b.store.InstallLine(data, install)
	if install.Token == "" {
		lines = append(lines, whereTokenIs)
	} else if err := writeToken(install.Token); err != nil {
		return nil, err
	}
	file, err := k3s.KeepVariables()
	if file != "" {
		lines = append(lines, "The k3s variables are now in "+file+", which its installer does not overwrite.")
	}
	for _, s := range data.Servers {
		switch isOwn := s.Name == b.store.NodeName(); {
		case isOwn && b.isAlone():
			err = errors.Join(err, b.forgetNodePassword(ctx))
		case isOwn && !exists("/etc/rancher/node/password"):
			lines = append(lines, "k3s refuses a new machine with an old name. First run on another server:",
				indented("sudo k3s kubectl delete node "+program.ShellWord(s.Name)))
		case !isOwn && s.IsSingle() && !b.isAlone():
			name := printer.Printable(s.Name)
			lines = append(lines, "First turn on leader elections on "+name+": sudo limpet k3s setup")
		}
	}
	title := "Now install k3s:"
	switch {
	case b.isWaiting():
		title = "When limpet runs on all nodes, install k3s on each, with the same flags:"
	case slices.ContainsFunc(b.report.Findings, finding.Rehearsal.Matches):
		title = "This is a rehearsal. Install k3s only on an isolated network, or its pods use your real volumes:"
	}
	return append(lines, title, indented(line)), err
}

// forgetNodePassword lets k3s accept this machine under its old name. A restore may have brought no password, or that
// of another server, and no API server runs that could delete the Node. k3s creates the Secret anew (pkg/nodepassword).
func (b *board) forgetNodePassword(ctx context.Context) error {
	secret := b.store.Prefix() + "secrets/kube-system/" + b.store.NodeName() + ".node-password.k3s"
	_, err := output(ctx, thisProgram, "etcdctl", "del", secret)
	return err
}

func indented(command string) string { return "\n    " + command + "\n" }
