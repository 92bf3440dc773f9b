package shell

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// FuzzCommand lets bash read a text as an argument and as a variable.
func FuzzCommand(f *testing.F) {
	if _, err := exec.LookPath("bash"); err != nil {
		f.Skip("bash is not installed")
	}

	for _, text := range []string{"", "/my disk", "it's", "$(id) `id` *", "--a=b c=d", "~", "\x1b[2J\n", "\xff", "ä!"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "\x00") {
			t.Skip("no argument can have a zero byte")
		}
		line := New("sh", "-c", `printf '%s|' "$V" "$@"`, "sh").With(text).Set("V", Literal(text)).String()
		got, err := exec.Command("bash", "-c", line).Output()
		if want := text + "|" + text + "|"; string(got) != want || Filter(line) != line {
			t.Errorf("%q prints %q (%v), want %q", line, got, err, want)
		}
	})
}

func TestHiddenValues(t *testing.T) {
	file := filepath.Join(t.TempDir(), "my secret")
	if err := os.WriteFile(file, []byte("a  b\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	show := New("printenv", "V")
	got, err := exec.Command("sh", "-c", show.Set("V", FromFile("", file)).String()).Output()
	if string(got) != "a  b\n" {
		t.Errorf("from a file: got %q, %v", got, err)
	}
	if exec.Command("sh", "-c", show.Set("V", FromVariable("NOT_SET")).String()).Run() == nil {
		t.Error("the shell runs a line whose variable is not set")
	}
}

func TestFilter(t *testing.T) {
	if got, want := Filter("kü\x1b[2J\u009b\x9b\r\u202e\tb\n"), "kü�[2J����\tb\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
