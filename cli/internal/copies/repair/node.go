package repair

import (
	"github.com/urfave/cli/v2"

	"limpet/cli/internal/change"
	"limpet/cli/internal/program"
	"limpet/internal/fileutil"
)

// findNodeToRepair returns the installed member if limpet recover or limpet check --salvage is to stop and start it.
// It returns nil for a script that has stopped the service and gives --data-dir: that script starts it, too.
func findNodeToRepair(c *cli.Context) *change.Node {
	node, _ := change.FindNode() // the command can do with --data-dir
	if node == nil || node.Service == nil || !program.IsRoot() {
		return nil
	}
	if !c.IsSet("data-dir") {
		return node
	}

	isOwn := fileutil.IsSameFile(node.Config.DataDir, c.String("data-dir"))
	if isOwn && node.Service.IsRunning(c.Context) {
		return node
	}
	return nil
}

// restartsText ends the question of a repair on an installed node.
const restartsText = "limpet then starts again. If k3s is running, it is restarted; its pods keep running.\n"
