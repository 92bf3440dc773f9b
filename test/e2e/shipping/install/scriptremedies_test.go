//go:build linux

package install

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// scriptRemedy leads to a message of install.sh or the uninstaller, and follows its advice.
//
// before and remedy are scripts. Each line runs by itself on the first machine, or on the machine N if it begins with
// "N: ". In remedy, AGAIN stands for command, and «PATTERN» for the text that the message has in place of that pattern.
type scriptRemedy struct {
	says    string // a part of the message, as the script's source has it
	before  string
	command string // prints the message
	remedy  string
}

var (
	printedPart = regexp.MustCompile(`«(.*?)»`)
	machineLine = regexp.MustCompile(`^(\d): (.*)`)
)

func runLines(all []*Machine, script string) {
	for line := range strings.Lines(script) {
		m, line := all[0], strings.TrimSpace(line)
		if on := machineLine.FindStringSubmatch(line); on != nil {
			m, line = all[on[1][0]-'1'], on[2]
		}
		m.Must(line)
	}
}

// followRemedies runs the cases in their order. Each begins with the state that the one before has left.
func followRemedies(t *testing.T, all []*Machine, cases []scriptRemedy) {
	for _, c := range cases {
		runLines(all, c.before)
		got := all[0].Run(c.command)
		said := got.Stdout + got.Stderr
		t.Logf("%s\n%s", c.command, said)
		if !strings.Contains(said, c.says) {
			t.Fatalf("want %q", c.says)
		}

		message := said[strings.LastIndex(said[:strings.LastIndex(said, c.says)], "\n")+1:]
		remedy := printedPart.ReplaceAllStringFunc(c.remedy, func(part string) string {
			return printedCommand(t, message, printedPart.FindStringSubmatch(part)[1])
		})
		t.Log(remedy)
		runLines(all, strings.ReplaceAll(remedy, "AGAIN", c.command))
	}
}

func TestScriptRemedies(t *testing.T) {
	skipUnlessLong(t)
	t.Parallel()
	for name, cases := range remediesOfOneMachine {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			followRemedies(t, newPlainBoards(t, 1), cases)
		})
	}
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		all := newPlainBoards(t, 3)
		all[0].Write("/root/second", all[1].IP().String(), 0o644)
		followRemedies(t, all, remediesOfACluster)
	})
	t.Run("k3s", func(t *testing.T) {
		t.Parallel()
		followRemedies(t, newBoardsForK3s(t, 1), remediesWithK3s)
	})
	t.Run("mirror", func(t *testing.T) {
		t.Parallel()
		m, from := newMachineAndMirror(t)
		m.copyInstaller()
		m.Write("/root/mirror", from.URL, 0o644)
		m.Must("cp /root/here/install.sh /root")
		m.Must("curl -sSf -o /root/limpet.deb " + from.URL + programPath(older) + ".deb")
		followRemedies(t, []*Machine{m}, remediesWithAMirror)
	})
}

// scriptMessage matches each error and warning of a script, and each other message that says what to run.
var scriptMessage = regexp.MustCompile(`\b(?:fatal|warn|cannot) ".*|\b(?:info|say) ".* run .*`)

// TestEachRemedyHasACase fails if install.sh or the uninstaller gets a message that no table has.
func TestEachRemedyHasACase(t *testing.T) {
	t.Parallel()
	known := slices.Concat(withoutRemedy, correctedValues, slices.Collect(maps.Keys(remediesElsewhere)),
		slices.Collect(maps.Keys(untestedRemedies)))
	tables := slices.Collect(maps.Values(remediesOfOneMachine))
	for _, c := range slices.Concat(append(tables, remediesOfACluster, remediesWithK3s, remediesWithAMirror)...) {
		known = append(known, c.says)
	}

	source := readAll(t, repository+"/install.sh") + readAll(t, repository+"/systemd/limpet-uninstall.sh")
	for _, found := range scriptMessage.FindAllString(source, -1) {
		if !slices.ContainsFunc(known, func(part string) bool { return strings.Contains(found, part) }) {
			t.Errorf("scriptmessages_test.go lacks the message %s", found)
		}
	}
	for _, part := range known {
		if !strings.Contains(source, part) {
			t.Errorf("no script has the message %q", part)
		}
	}

	tests := readAll(t, "*_test.go")
	for part, name := range remediesElsewhere {
		if !strings.Contains(tests, "\nfunc "+name+"(") {
			t.Errorf("there is no test %s for the message %q", name, part)
		}
	}
}

// readAll returns the contents of the files that match a pattern.
func readAll(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("%s: got the files %q, %v", pattern, files, err)
	}

	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}
