package change

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"limpet/cli/serverflags"
	"limpet/test/testbed/testtime"
)

// runStep runs a step of a first installation, in a directory where ./member has the data of a member. Of the words,
// those with = are variables of install.sh, and the others are flags.
func runStep(t *testing.T, step, words string) (*Change, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.MkdirAll(filepath.Join("member", "limpet.db"), 0o700); err != nil {
		t.Fatal(err)
	}
	args := []string{"limpet", "--data-dir", "new"}
	for word := range strings.FieldsSeq("FORCE_MEMORY=true STEP=" + step + " " + words) {
		if name, value, ok := strings.Cut(word, "="); ok && name == strings.ToUpper(name) {
			t.Setenv("INSTALL_LIMPET_"+name, value)
		} else {
			args = append(args, word)
		}
	}
	c, err := Begin("config.yaml", io.Discard, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	all := serverflags.Settings()
	app := cli.App{Flags: serverflags.Flags(all)}
	app.Action = func(flags *cli.Context) error { return c.SetFlags(flags, all) }
	if err := app.Run(args); err != nil {
		t.Fatal(err)
	}
	_, err = InstallStep(t.Context(), c, Options{})
	return c, err
}

func TestInstallMakesToken(t *testing.T) {
	testtime.Long(t)
	for words, want := range map[string]bool{
		"--name a": true,
		"--bootstrap-expect 3 --peer-interface eth1": true,
		"--bootstrap-expect 3 --join a,b":            true,
		"--name my-peer-1":                           true,
		"--initial-election-tick-advance=false":      true,
		"--discover=false --peer-auto-tls=false":     true,
		"--join a":                                   false,
		"--discover":                                 false,
		"--token-file token":                         false,
		"--peer-auto-tls":                            false,
		"--peer-cert-file cert --peer-key-file key":  false,
		"--initial-cluster a=http://a:2380":          false,
		"--listen-peer-urls http://127.0.0.1:2380":   false,
		"--discovery-srv example.org":                false,
		"--data-dir member":                          false,
		"IMAGE=true":                                 false,
		"STEP=":                                      false, // a released script
	} {
		t.Run(words, func(t *testing.T) {
			c, err := runStep(t, "set", words)
			if got := c.token != ""; got != want || err != nil {
				t.Errorf("made a token: got %v, %v, want %v", got, err, want)
			}
		})
	}
}

func TestInstallRefuses(t *testing.T) {
	testtime.Long(t)
	token := " --token " + strings.Repeat("ab", 16)
	for words, want := range map[string]bool{
		"IMAGE=true":                                       false,
		"IMAGE=true" + token:                               true,
		"IMAGE=true --token-file token":                    true,
		"IMAGE=true --data-dir member":                     true,
		"IMAGE=true RESTORE_FROM=backup":                   true,
		"DROPPED_TOKEN=true":                               true,
		"DROPPED_TOKEN=true" + token:                       false,
		"--data-dir member":                                false,
		"RESTORE_FROM=backup --data-dir member":            true,
		"RESTORE_FROM=s3://b --s3-secret-key hush":         false,
		"INIT=systemd --data-dir /var/tmp/a":               false,
		"INIT=systemd --data-dir /var/tmp/a FORCE_MEMORY=": true,
	} {
		t.Run(words, func(t *testing.T) {
			if _, err := runStep(t, "check", words); (err != nil) != want {
				t.Errorf("got %v, want a refusal: %v", err, want)
			}
		})
	}
}

// TestBackupOfFileWrittenFirst installs a node whose config.yaml has a destination already.
func TestBackupOfFileWrittenFirst(t *testing.T) {
	for name, test := range map[string]struct {
		lines                          string
		hasData, hasService, isRefused bool
	}{
		"install.sh":   {"STEP=check; backup: /mnt", false, false, true},
		"package":      {"STEP=package; backup: /mnt", false, true, true},
		"bucket":       {"STEP=check; s3-bucket: boards", false, false, true},
		"without key":  {"STEP=check; backup: /mnt; backup-public-key: none", false, false, false},
		"upgrade":      {"STEP=check; backup: /mnt", true, true, false},
		"kept data":    {"STEP=check; backup: /mnt", true, false, false},
		"package, too": {"STEP=package; backup: /mnt", true, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := installed(t, strings.Split("FORCE_MEMORY=true; "+test.lines, "; ")...)
			if test.hasService {
				c.Service = new(Service)
			}
			if test.hasData {
				writeMember(t, c.dataDir(), "http://localhost:2379")
			}

			_, err := InstallStep(t.Context(), c.Change, Options{})
			if isRefused := strings.Contains(fmt.Sprint(err), "would be unencrypted"); isRefused != test.isRefused {
				t.Errorf("got %v; want a refusal: %t", err, test.isRefused)
			}
		})
	}
}
