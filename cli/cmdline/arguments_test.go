package cmdline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

func TestRepeatedFlags(t *testing.T) {
	for _, c := range []struct {
		line, want, warnsOf string
	}{
		{"run --files a --files b", "a,b||| false []", ""},
		{"--files=a run x -files b --files=c=d", "a,b,c=d||| false [x]", ""},
		{"run --files a --files a", "a||| false []", ""},
		{"run --files= --files b", "b||| false []", ""},
		{"run --files a --files=", "||| false []", "--files"},
		{"run --files a -- --files b", "a||| false [--files b]", ""},
		{"run --allow a --allow b", "|b|| false []", "--allow"},
		{"run --allow a -a b", "", "--allow"}, // urfave/cli refuses two names of a flag
		{"run --allow a --allow a", "|a|| false []", ""},
		{"run --name a --name b", "||b| false []", ""},
		{"run --name --files", "||--files| false []", ""},
		{"run --san a --san b", "|||a+b false []", ""},
		{"run --force=Yes --name=yes", "||yes| true []", ""},
		{"run --force --force=off", "||| false []", ""},
	} {
		var got string
		var warnings strings.Builder
		app := &cli.App{Writer: new(strings.Builder), ErrWriter: &warnings, Commands: []*cli.Command{{
			Name: "run",
			Flags: []cli.Flag{
				&cli.StringFlag{Name: "files", Usage: "comma-separated; may be repeated"},
				&cli.StringFlag{Name: "allow", Aliases: []string{"a"}, Usage: "comma-separated"},
				&cli.StringFlag{Name: "name"},
				&cli.StringSliceFlag{Name: "san", Usage: "may be repeated, or comma-separated"},
				&cli.BoolFlag{Name: "force"},
			},
			Action: func(c *cli.Context) error {
				got = fmt.Sprintf("%s|%s|%s|%s %v %v", c.String("files"), c.String("allow"), c.String("name"),
					strings.Join(c.StringSlice("san"), "+"), c.Bool("force"), c.Args().Slice())
				return nil
			},
		}}}

		err := Execute(app, strings.Fields("limpet "+c.line))
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: got %q, %v, want %q", c.line, got, err, c.want)
		}
		said := warnings.String()
		if err == nil && ((said == "") != (c.warnsOf == "") || !strings.Contains(said, c.warnsOf)) {
			t.Errorf("%s: got the warning %q, want one about %q", c.line, said, c.warnsOf)
		}
	}
}
