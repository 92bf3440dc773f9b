package k3s

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/change"
	"limpet/cli/k3s"
	"limpet/cli/printer"
	"limpet/cli/program"
	"limpet/cluster/report"
	"limpet/internal/finding"
	"limpet/internal/shell"
	"limpet/server/datadir"
)

func addNodeCommand() *cli.Command {
	return &cli.Command{
		Name: "add-node", Usage: "print the command that adds a k3s server or agent",
		Description: "Run this command on a k3s server. Then run the command that it prints on the new machine. The\n" +
			"output has secret tokens. A new server then prints the command that installs k3s, with the\n" +
			"cluster's version and flags. If this server has its leader elections off, the new server\n" +
			"first tells you to turn them on.\n\n" +
			"    sudo limpet k3s add-node\n" +
			"    sudo limpet k3s add-node --replace board2",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "agent", Usage: "add an agent, which only runs pods and does not get limpet"},
			&cli.StringFlag{Name: "replace",
				Usage: "let a new machine take over the Node of the lost member `NAME`, with its labels and taints"},
			printer.OutputFlag(),
		},
		Action: program.WithArguments(0, 0, addNode),
	}
}

func addNode(c *cli.Context, _ []string) error {
	b, err := examine(c)
	if err != nil {
		return err
	}
	data, err := b.store.ReadData(c.Context, listKeys)
	if err != nil {
		return fmt.Errorf("limpet does not answer: %w; run limpet doctor", err)
	}
	token := b.findToken(data)
	if token == "" || !b.hasK3s || len(data.Bootstrap) == 0 {
		return errors.New("no k3s server on this machine has the cluster's token: run the command on a working server")
	}
	if err := b.checkElectionsShow(data); err != nil && !c.Bool("agent") {
		return err
	}
	ch, err := change.Begin(b.file, io.Discard, io.Discard)
	if err != nil {
		return err
	}
	join, err := b.joinLine(ch, true)
	line := b.copyKeyCommand(data, token) + join.Set("K3S_TOKEN", shell.Literal(token)).String()
	if c.Bool("agent") {
		own, _ := os.ReadFile(b.store.ServerFile("agent-token")) // an older k3s has no such file
		token, err = cmp.Or(strings.TrimSpace(string(own)), token), nil
		line, _ = b.store.InstallLine(data, k3s.Install{AgentOf: ch.OwnHost(), Token: token, ShowsSecrets: true})
	}
	where := "the new machine"
	if err == nil && c.IsSet("replace") {
		name := c.String("replace")
		where, err = "a new machine with the hostname "+name, b.freeNodeName(data, name)
	}
	if err != nil {
		return err
	}
	if backup := b.report.Backup; backup != nil && filepath.IsAbs(backup.Place) && !c.Bool("agent") {
		b.say("First mount the disk of %s on the new machine.\n%s", backup.Place, finding.SameBackupDisk)
	}
	if !c.Bool("agent") {
		for _, step := range ch.JoinSteps() {
			b.say("%s", step)
		}
	}

	printer.Private(c.App.Writer)
	return program.DialogOf(c).PrintResult(map[string]string{"command": line},
		"Run this on %s, and keep it secret:\n%s\n", where, indented(line))
}

// joinLine returns the command that installs a further member.
func (b *board) joinLine(ch *change.Change, showsToken bool) (shell.Command, error) {
	token, err := datadir.StoredToken(b.member.Config.DataDir)
	text := change.HiddenToken
	if showsToken {
		text = token.Reveal()
	}
	return ch.JoinCommand(b.report, text, true), err
}

// freeNodeName deletes the password of a lost server's Node.
// After a restore or a recovery, only the Node is left of the server.
func (b *board) freeNodeName(data k3s.Data, name string) error {
	hasName := func(m report.MemberReport) bool { return strings.EqualFold(m.Name, name) }
	i := slices.IndexFunc(b.report.Members, hasName)
	isServer := slices.ContainsFunc(data.Servers, func(s k3s.Server) bool { return strings.EqualFold(s.Name, name) })
	switch {
	case i >= 0 && b.report.Members[i].Answers, name == b.store.NodeName():
		return fmt.Errorf("%s is still running: switch it off first. Nothing was changed", name)
	case i < 0 && !isServer:
		return fmt.Errorf("no member and no k3s server is named %q: see limpet status. Nothing was changed", name)
	case !isServer:
		b.say("k3s has no Node %s. If that server had a --node-name, repeat this command with that name.", name)
		return nil
	}
	return b.forgetNodePassword(b.c.Context, strings.ToLower(name))
}

// copyKeyCommand returns the commands that give a new server a key for Secrets that the data lacks, or "". Without
// that file, the server would generate another key.
func (b *board) copyKeyCommand(data k3s.Data, token string) string {
	file := b.store.SecretsKeyFile()
	key, err := os.ReadFile(file)
	if err != nil || data.Bootstrap.HasSecretsKey([]byte(token)) {
		return ""
	}
	dirs := shell.Word(b.store.ServerFile("")) + " " + shell.Word(filepath.Dir(file))
	return fmt.Sprintf("%smkdir -p -m 700 %s && echo %s | base64 -d | %[1]sinstall -m 600 /dev/stdin %[4]s && ",
		sudo(), dirs, base64.StdEncoding.EncodeToString(key), shell.Word(file))
}
