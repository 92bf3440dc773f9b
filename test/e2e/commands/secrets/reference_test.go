package secrets

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Reasons that several flags have.
const (
	noSecret    = "its value is not a secret"
	noDiscovery = "limpet has no discovery service, so it refuses or ignores the flag"
)

// withoutWays has the flags that look as if they took a secret, and says why the table lacks them. A key is a flag of
// any command, or a command and a flag.
var withoutWays = map[string]string{
	"--auth-token-ttl":        noSecret,
	"--backup-public-key":     noSecret,
	"--initial-cluster-token": noSecret,
	"--keys-only":             noSecret,
	"--s3-access-key":         noSecret,
	"--token-owner":           noSecret,
	"service --user":          noSecret,

	"--discovery-key":      noDiscovery,
	"--discovery-password": noDiscovery,
	"--discovery-token":    noDiscovery,
	"--discovery-user":     noDiscovery,

	"--client-key-file":              "the member ignores the flag",
	"k3s-config --datastore-keyfile": "limpet only writes the path into the configuration of k3s",
	"backup enable --key-out":        "the command writes a new key to the file",
	"restore --config-file":          "the command writes the file",
	"service --config-file":          "the command only reads paths from the file",
}

// A flag may take a secret if one of its names, or its help, matches. The expressions match too much on purpose.
var (
	secretName = regexp.MustCompile(`token|secret|pass(word|phrase)|key|credential|invite|user|notify-url|config-file`)
	secretHelp = regexp.MustCompile(`PASSWORD|is a secret|is safer|are safer`)
)

var (
	// secretRow matches a row in the server's table of flags that has a trait for secrets.
	secretRow = regexp.MustCompile(`\("([a-z0-9-]+)",[^"\n]*\b(?:Secret|HasPassword)\b`)

	flagName     = regexp.MustCompile(`--[a-z0-9-]+`)
	variableName = regexp.MustCompile(`\b(?:LIMPET|ETCD|ETCDCTL)_[A-Z0-9_]+`)
	// defaultVariable matches a variable that only the help names, because it has the secret and not a path.
	defaultVariable = regexp.MustCompile(`\(default: the key in (\w+)\)`)
)

// flagRow is a row in one of the reference's tables of flags.
type flagRow struct {
	command   string
	text      string
	flags     []string
	variables []string
	help      string
}

func readReference(t *testing.T) []flagRow {
	t.Helper()
	var rows []flagRow
	command := ""
	for line := range strings.Lines(readFile(t, "../../../../docs/reference.md")) {
		if name, ok := strings.CutPrefix(line, "### limpet "); ok {
			command = strings.TrimSpace(name)
		} else if strings.HasPrefix(line, "## ") {
			command = ""
		}
		if command == "" || !strings.HasPrefix(line, "| `--") {
			continue
		}

		cells := strings.Split(line, "|")
		row := flagRow{
			command:   command,
			text:      line,
			flags:     flagName.FindAllString(cells[1], -1),
			variables: variableName.FindAllString(cells[2], -1),
			help:      cells[len(cells)-2],
		}
		if found := defaultVariable.FindStringSubmatch(row.help); found != nil {
			row.variables = append(row.variables, found[1])
		}
		rows = append(rows, row)
	}
	return rows
}

// secretServerFlags returns the flags that the server's source marks as secret, whatever their names are.
func secretServerFlags(t *testing.T) []string {
	t.Helper()
	var flags []string
	source := readFile(t, "../../../../server/settings/flagtable.go")
	for _, found := range secretRow.FindAllStringSubmatch(source, -1) {
		flags = append(flags, "--"+found[1])
	}

	if !slices.Contains(flags, "--token") {
		t.Fatalf("secretRow does not match the row of --token; it finds only %q", flags)
	}
	return flags
}

func (r flagRow) mayTakeSecret(marked []string) bool {
	return secretHelp.MatchString(r.help) || slices.ContainsFunc(r.flags, func(name string) bool {
		return secretName.MatchString(name) || slices.Contains(marked, name)
	})
}

// reasonKey returns the key of the row in withoutWays, or an empty string.
func (r flagRow) reasonKey() string {
	for _, name := range r.flags {
		for _, key := range []string{r.command + " " + name, name} {
			if withoutWays[key] != "" {
				return key
			}
		}
	}
	return ""
}

// hasWay reports whether the table gives a command a secret by this flag or variable.
func hasWay(command, entry string) bool {
	return slices.ContainsFunc(table, func(g group) bool {
		return g.command == command && slices.ContainsFunc(g.ways, func(w way) bool { return w.entry == entry })
	})
}

// TestReferenceIsCovered checks that each flag and variable for a secret has a way in the table, or a reason in
// withoutWays. Commands with exactly the same row in the reference share the flag's code, so one of them is enough.
func TestReferenceIsCovered(t *testing.T) {
	rows := readReference(t)
	marked := secretServerFlags(t)
	usedReasons := map[string]bool{}

	for _, row := range rows {
		if !row.mayTakeSecret(marked) {
			continue
		}
		if key := row.reasonKey(); key != "" {
			usedReasons[key] = true
			continue
		}

		for _, entry := range slices.Concat(row.flags, row.variables) {
			isCovered := slices.ContainsFunc(rows, func(other flagRow) bool {
				return other.text == row.text && hasWay(other.command, entry)
			})
			if !isCovered {
				t.Errorf("limpet %s: %s needs a way in the table, or a reason in withoutWays", row.command, entry)
			}
		}
	}

	// This also fails if the format of the reference has changed, and no rows were found.
	for key := range withoutWays {
		if !usedReasons[key] {
			t.Errorf("withoutWays has %q, but the reference has no such flag for a secret", key)
		}
	}
}
