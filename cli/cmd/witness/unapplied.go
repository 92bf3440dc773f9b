package witness

import (
	"cmp"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"limpet/raftfsm/witness"
)

// Unapplied is the fact witness-unapplied: the settings in a file that the running witness does not use. The words
// after the file are the ID of its process, and the variables that a drop-in of its unit sets.
func Unapplied(_ *cli.Context, file string, words []string) (any, error) {
	stored, err := readSettings(file)
	if err != nil {
		return nil, err
	}
	environment, err := os.ReadFile("/proc/" + cmp.Or(words...) + "/environ")
	if err != nil {
		return nil, err
	}
	running := settings(strings.Split(string(environment), "\x00"))
	next := append(settings(words), stored...) // the file overrides a drop-in

	var names []string
	for _, f := range witnessFlags() {
		if name := f.Names()[0]; next.get(name) != running.get(name) {
			names = append(names, name)
		}
	}
	invite, _ := witness.ReadInvite(next.get("invite")) // a witness that has started before ignores a damaged one
	if invite != nil && witness.IsNewInvite(running.get("data-dir"), invite) {
		names = append(names, "the invite")
	}
	return strings.Join(names, ", "), nil
}
