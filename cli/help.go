package cli

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/cli/serverflags"
)

// commonTasks begins the help of limpet. It names only commonCommands.
const commonTasks = `What do you want to do?

    try it on localhost:2379            limpet server
    migrate this node's k3s to limpet   sudo limpet k3s setup
    enable a backup                     sudo limpet backup enable PLACE
    check the cluster's health          sudo limpet doctor
    list the pages of the manual        limpet help topics

What has gone wrong?

    something was deleted or changed    sudo limpet revert
    the only node or all nodes died     limpet help failed-node/all-nodes-are-lost
    one node or card of several died    limpet help failed-node/replace-a-node
    two of three nodes died: no quorum  limpet help failed-node/recover-from-a-lost-quorum
    the database is damaged             limpet help failed-node/a-damaged-database

PLACE is a directory on another disk, or s3://bucket/prefix. Commands use the member in
/etc/limpet/config.yaml or LIMPET_CONFIG_FILE, unless flags or variables name another.`

// commonCommands has the commands that limpet --help lists. A new one must replace another.
var commonCommands = []string{
	"server", "k3s", "backup", "config", "doctor", "status", "console", "revert", "restore",
	"member", "witness", "token", "etcdctl", "help",
}

// commandGroup is a heading in limpet --help-all, and the commands below it.
type commandGroup struct {
	heading  string
	commands []*cli.Command
}

// addGroups gives the app these commands, and its help. --help-all lists them under their headings. Commands that are
// added later belong to the last group. urfave/cli's own categories would be sorted by name.
func addGroups(app *cli.App, groups []commandGroup) {
	headings := ""
	for _, g := range groups {
		app.Commands = append(app.Commands, g.commands...)
		headings += fmt.Sprintf("{{if eq .Name %q}}\n\n  %s:{{end}}", g.commands[0].Name, g.heading)
	}
	const line = "\n   " + `{{join .Names ", " | printf "%-10s"}}  {{.Usage}}`
	const ungrouped = `{{template "visibleCommandCategoryTemplate" .}}`
	short := ""
	for _, name := range commonCommands {
		short += fmt.Sprintf("{{with .Command %q}}%s{{end}}", name, line)
	}
	short += "\n\n   limpet --help-all lists the rest: keys and their history, snapshots, certificates, repairs."
	app.CustomAppHelpTemplate = strings.Replace(cli.AppHelpTemplate, ungrouped, short, 1)
	app.Before = func(c *cli.Context) error {
		if c.Bool(serverflags.HelpAllFlag) {
			all := "{{range .VisibleCommands}}" + headings + line + "{{end}}"
			app.CustomAppHelpTemplate = strings.Replace(cli.AppHelpTemplate, ungrouped, all, 1)
		}
		return nil
	}
}
