package change

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"limpet/cluster/report"
	"limpet/internal/finding"
	"limpet/internal/localnet"
	"limpet/internal/safefile"
	"limpet/test/testbed/golden"
	"limpet/test/testbed/testtime"
)

// installed returns an installation with these settings, a line each, and with the token SECRET. Lines with = are
// variables of install.sh. The builder gets the output and the warnings.
func installed(t *testing.T, lines ...string) (installation, *strings.Builder) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "limpet")
	for _, name := range []string{"K3S", "RESTORE_FROM", "SUDO", "TERMINAL", "PIPE", "FIRST"} {
		t.Setenv("INSTALL_LIMPET_"+name, "")
	}
	config := "data-dir: " + dir + "\n"
	for _, line := range append([]string{"STARTED=true", "COMMAND=limpet", "SCRIPT=sh install.sh"}, lines...) {
		if name, value, ok := strings.Cut(line, "="); ok {
			t.Setenv("INSTALL_LIMPET_"+name, value)
		} else {
			config += line + "\n"
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"config.yaml": config, "token": "SECRET\nsecond line\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out := new(strings.Builder)
	c, err := Begin(filepath.Join(dir, "config.yaml"), out, out)
	if err != nil {
		t.Fatal(err)
	}
	return installation{c}, out
}

// defaultPortLines are the settings for clients that a first installation gets.
const defaultPortLines = "listen-client-urls: https://127.0.0.1:2379; auto-tls: true; client-cert-auth: true"

// withoutHost replaces this machine's address, which follows --join, by HOST.
func withoutHost(text string) string {
	host := localnet.New(nil, localnet.Limit{}).OwnHost()
	text = strings.ReplaceAll(text, "--join '["+host+"]:3382'", "--join HOST:3382") // with IPv6
	return strings.ReplaceAll(text, "--join "+host, "--join HOST")
}

// withoutPort joins flags, and omits those of the default port. TestJoinCommandNamesAClosedPort checks them.
func withoutPort(flags []string) string {
	const url = " --listen-client-urls https://127.0.0.1:2379"
	port := strings.NewReplacer(url, "", " --auto-tls --client-cert-auth", "")
	return port.Replace(withoutHost(strings.Join(flags, " ")))
}

func TestNextBoardFlags(t *testing.T) {
	for lines, want := range map[string]string{
		"name: a":                                        "--join HOST",
		"join: b; K3S=true":                              "--join HOST --k3s",
		"gossip-address: 0.0.0.0:2382":                   "--join HOST",
		"gossip-address: 0.0.0.0:3382":                   "--join HOST:3382",
		"bootstrap-expect: 1":                            "--join HOST",
		"bootstrap-expect: 3; join: [a, b]":              "--bootstrap-expect 3 --join a,b",
		"bootstrap-expect: 3; RESTORE_FROM=/mnt/nas":     "--join HOST",
		"bootstrap-expect: 2; expect-witness: true":      "--bootstrap-expect 2 --expect-witness",
		"bootstrap-expect: 2; expect-witness: false":     "--bootstrap-expect 2",
		"cluster-name: berlin; witness-address: w":       "--join HOST --witness-address w --cluster-name berlin",
		"quota-backend-bytes: 4GB; snapshot-count: 5":    "--join HOST --snapshot-count 5 --quota-backend-bytes 4GB",
		"ui: false; experimental-max-learners: 2":        "--join HOST --max-learners 2 --ui=false",
		"auto-compaction-retention: 1h; enable-v2: true": "--join HOST --auto-compaction-retention 1h",
		"backup: /mnt/my nas; backup-interval: 5s":       "--join HOST",
		"backup: /srv/nas; backup-retention: 30":         "--join HOST --allow-write /srv/nas",
		"backup: s3://bucket/a; backup-interval: 10s":    "--join HOST",
	} {
		c, _ := installed(t, strings.Split(defaultPortLines+"; "+lines, "; ")...)
		c.Owner = &safefile.Owner{UID: defaultUserID}
		if got, _ := c.nextBoardFlags(); withoutPort(got) != want {
			t.Errorf("%s: got %q, want %q", lines, got, want)
		}
	}
}

func TestNextNodeGetsAnOlderUserID(t *testing.T) {
	c, _ := installed(t, strings.Split(defaultPortLines, "; ")...)
	c.Owner = &safefile.Owner{UID: 998}
	if got, _ := c.nextBoardFlags(); withoutPort(got) != "--join HOST --user-id 998" {
		t.Errorf("got %q, want the ID although there is no backup yet", got)
	}
}

func TestNextNodeGetsClientTLS(t *testing.T) {
	const (
		mutual = "; auto-tls: true; client-cert-auth: true"
		files  = "; cert-file: /pki/a.crt; key-file: /pki/a.key; ca-file: /pki/ca.crt"
	)
	texts := map[string]string{}
	for name, lines := range map[string]string{
		"all addresses":      "listen-client-urls: https://0.0.0.0:2379; advertise-client-urls: https://a:1" + mutual,
		"the node's address": "listen-client-urls: https://10.0.0.1:2379,https://localhost:2379,unix:///s" + mutual,
		"k3s":                "k3s: true; listen-client-urls: https://127.0.0.1:2379" + mutual,
		"k3s, and others":    "k3s: true; listen-client-urls: https://0.0.0.0:2379" + mutual,
		"k3s, and open":      "k3s: true; listen-client-urls: https://127.0.0.1:2379,http://0.0.0.0:2381" + mutual,
		"open":               "name: a",
		"files":              "listen-client-urls: https://[::]:2379" + files,
	} {
		c, out := installed(t, strings.Split(lines, "; ")...)
		c.printNextBoard(&report.Report{Members: make([]report.MemberReport, 1)}, "SECRET")
		texts[name] = withoutHost(out.String())
	}
	golden.Cases(t, texts)
}

// A board that may use none of its present interfaces must not name the address of another one.
func TestJoinAddressObeysPeerInterface(t *testing.T) {
	c, _ := installed(t, "peer-interface: missing0")
	if want, _ := os.Hostname(); c.joinAddress() != want {
		t.Errorf("got %q, want the hostname %q", c.joinAddress(), want)
	}
}

func TestHasFailedToJoin(t *testing.T) {
	for _, test := range []struct {
		lines, waiting string
		cause          report.Cause
		want           bool
	}{
		{"join: a", "", "", false},
		{"join: a", "for a", "", true},
		{"discover: true", "for a cluster", "", true},
		{"discover: false", "for a leader", "", false},
		{"bootstrap-expect: 3; join: a", "for a", "", false},
		{"bootstrap-expect: 3", "for a", report.TokenNearby, false},
		{"bootstrap-expect: 3", "for a", report.TokenOfGossip, true},
		{"bootstrap-expect: 3", "for a", report.PeerIsSilent, true},
	} {
		c, _ := installed(t, strings.Split(test.lines, "; ")...)
		r := &report.Report{Waiting: test.waiting, WaitingCauses: []report.Cause{test.cause}}
		if got := c.hasFailedToJoin(r); got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestCheckNotApart(t *testing.T) {
	for lines, want := range map[string]bool{
		"join: a": true, "discover: true": true, "bootstrap-expect: 3": true,
		"name: a": false, "bootstrap-expect: 1": false, "join: a; FIRST=true": false, "join: a; STARTED=": false,
	} {
		c, _ := installed(t, strings.Split(lines, "; ")...)
		var err error
		testtime.Simulate(t, func(t *testing.T) {
			r, began := &report.Report{Members: make([]report.MemberReport, 1)}, time.Now()
			err = c.checkNotApart(t.Context(), func() *report.Report {
				if time.Since(began) > 5*time.Second { // it has seen the others
					r.Findings = finding.List{finding.OwnCluster.New("Apart.")}
				}
				return r
			})
		})
		if got := err != nil && strings.Contains(err.Error(), "Apart."); got != want {
			t.Errorf("%s: got %v, want an error: %t", lines, err, want)
		}
	}
}

func TestNoAdviceForWhatIsDone(t *testing.T) {
	three := []report.MemberReport{{}, {}, {Role: "witness"}}
	for _, test := range []struct {
		lines, unwanted string
		report          report.Report
	}{
		{"bootstrap-expect: 3", "LIMPET_TOKEN=", report.Report{Waiting: finding.WaitsForForming}},
		{"join: a", "LIMPET_TOKEN=", report.Report{Waiting: "for a leader", Members: three}},
		{"bootstrap-expect: 2", "witness invite", report.Report{Members: three}},
	} {
		c, out := installed(t, test.lines)
		c.printNextSteps(&test.report)
		if strings.Contains(out.String(), test.unwanted) {
			t.Errorf("%s: got %q, want no %q", test.lines, out, test.unwanted)
		}
	}
}

// TestJoinLineBesideK3s checks that only a single k3s server on a terminal omits the line for the next node.
func TestJoinLineBesideK3s(t *testing.T) {
	next := filepath.Join(t.TempDir(), "next")
	if err := os.WriteFile(next, []byte("Now install k3s:\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	terminal := "TERMINAL=true; BRIEF=true; K3S_NEXT=" + next
	for lines, want := range map[string]bool{
		terminal: false, terminal + "; join: a": true, terminal + "; bootstrap-expect: 3": true,
		"BRIEF=; K3S_NEXT=": true,
	} {
		c, out := installed(t, strings.Split("K3S=true; "+lines, "; ")...)
		c.printNextSteps(&report.Report{Members: make([]report.MemberReport, 1)})
		if got := strings.Contains(out.String(), "LIMPET_TOKEN="); got != want {
			t.Errorf("%s: got %q, want a join line: %t", lines, out, want)
		}
	}
}

func TestAdvice(t *testing.T) {
	texts := map[string]string{}
	causes := map[string][]report.Cause{
		"stranger nearby": {report.TokenNearby}, "token was refused": {report.TokenOfPeer},
	}
	for name, test := range map[string]struct {
		lines, waiting string
		members        int
	}{
		"first board":     {"name: a", "", 1},
		"on a terminal":   {"TERMINAL=true; PIPE=curl URL | ; SCRIPT=sh -s -", "", 1},
		"not started":     {"STARTED=", "", 0},
		"without a token": {"STARTED=; token-file: /limpet-missing/token", "", 0},
		"with a backup":   {"backup: /mnt/nas; COMMAND=/opt/bin/limpet", "", 1},
		"second board":    {"join: a", "", 2},
		"third board":     {"join: a", "", 3},
		"first of two":    {"bootstrap-expect: 2; SUDO=sudo ", "for 1 member", 0},
		"second of two":   {"bootstrap-expect: 2", "", 2},
		"stranger nearby": {"bootstrap-expect: 3", "limpet runs with another token at a", 0},
		"token was refused": {"join: a; expect-witness: true",
			"it has another token, or only one of the two has one", 0},
	} {
		c, out := installed(t, strings.Split(defaultPortLines+"; "+test.lines, "; ")...)
		r := &report.Report{Waiting: test.waiting, Members: make([]report.MemberReport, test.members)}
		r.WaitingCauses = causes[name]
		c.warnOfWaiting(r)
		c.printNextSteps(r)
		texts[name] = withoutHost(out.String())
		if shows := strings.Contains(out.String(), "SECRET"); shows != (name == "on a terminal") {
			t.Errorf("%s: shows the token: %v", name, shows)
		}
	}
	golden.Cases(t, texts)
}
