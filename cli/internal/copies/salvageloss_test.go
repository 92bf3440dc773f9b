package copies

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"limpet/archive"
	"limpet/server/datadir"
)

// newRuinedCard has the key a only in its encrypted backup. Commands are not given the recovery key.
func newRuinedCard(t *testing.T) (_ *card, recoveryKey string) {
	c := newCard(t)
	c.configure("berlin")
	c.backUp("a", "written")
	c.ruin()

	recoveryKey = os.Getenv("LIMPET_RECOVERY_KEY")
	t.Setenv("LIMPET_RECOVERY_KEY", "")
	return c, recoveryKey
}

// ruin destroys the database and the log.
func (c *card) ruin() {
	segments, err := filepath.Glob(filepath.Join(c.dataDir(), "raft", "*.wal"))
	c.must(err)
	for _, file := range append(segments, filepath.Join(c.dataDir(), datadir.DatabaseFile)) {
		c.must(os.WriteFile(file, bytes.Repeat([]byte("junk"), 16<<10), 0o600))
	}
}

// pipe makes the standard input a file with this text, as in a script.
func (c *card) pipe(text string) {
	input, err := os.Open(c.write("input", text))
	c.must(err)
	c.t.Cleanup(func() { _ = input.Close() })
	os.Stdin = input // use restores it
}

func TestSalvageAsksForTheKey(t *testing.T) {
	c, key := newRuinedCard(t)
	c.wantError("check --salvage", "data would be lost") // a script is not asked

	c.answer("not a key")
	c.wantError("check --salvage", "the typed recovery key")

	c.answer(key)
	c.mustRun("check --salvage")
	c.wantValue("a", "written")
}

func TestSalvageAsksAgainAfterAWrongKey(t *testing.T) {
	c, key := newRuinedCard(t)
	other, _, err := archive.NewKey()
	c.must(err)
	t.Setenv("LIMPET_RECOVERY_KEY", other)
	c.wantError("check --salvage", "the given recovery key is not the right one")

	c.answer(key)
	c.mustRun("check --salvage")
	c.wantValue("a", "written")
}

func TestRestoreAsksForTheKey(t *testing.T) {
	c, key := newRuinedCard(t)
	c.answer(key)
	c.wantError("restore --yes --data-dir ROOT/copy", "--recovery-key-file")
	wantTexts(t, c.mustRun("restore --data-dir ROOT/copy"), "1 key")
}

func TestRestoreDoesNotPreferALossySalvage(t *testing.T) {
	c, key := newRuinedCard(t)
	c.pipe("yes\n")
	out := c.mustRun("check --salvage")

	at, stop := c.start()
	_, err := connectTo(t, at).Put(t.Context(), "b", "1")
	c.must(err)
	awaitShipped(t)(at)
	stop()

	t.Setenv("LIMPET_RECOVERY_KEY", key)
	c.install()
	c.wantError("restore --yes", "choose one with --cluster")
	wantTexts(t, out, "would keep 0 keys")
	c.mustRun(regexp.MustCompile(`restore --cluster \w+`).FindString(out) + " --yes")
	c.wantValue("a", "written")
}
