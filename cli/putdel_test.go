package cli

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"limpet/cli/cmdline"
	"limpet/test/testbed/sim"
)

func TestPutAndDel(t *testing.T) {
	cleanEnv(t)
	at, stop := runMember(t, sim.TempDir(t))
	defer stop()
	t.Setenv("LIMPET_ENDPOINTS", at)
	for _, c := range []struct {
		args        []string
		input       string
		want, fails string
	}{
		{args: []string{"put", "a/1", "x"}, want: "wrote a/1 at revision 2\n"},
		{args: []string{"put", "a/2", "-o", "json"}, input: "\x00\xff\n", want: "{\n  \"revision\": 3\n}\n"},
		{args: []string{"get", "a/2"}, want: "\x00\xff\n"},
		{args: []string{"put", "b\x1b", ""}, input: "not read", want: "wrote x'621b' at revision 4\n"},
		{args: []string{"put", "a", "--", "-5"}, want: "wrote a at revision 5\n"},
		{args: []string{"put", "a"}, fails: "standard input is empty"},
		{args: []string{"put", "a"}, input: strings.Repeat("x", maxValueBytes+1), fails: "larger than 2 MiB"},
		{args: []string{"put", "a"}, input: strings.Repeat("x", 1_900_000), fails: "--max-request-bytes"},
		{args: []string{"put", "a", "x", "y"}, fails: "expects KEY [VALUE]"},
		{args: []string{"put", "a", "x", "-o", "xml"}, fails: "--output"},
		{args: []string{"put", "", "x"}, fails: "KEY is empty"},
		{args: []string{"del", "", "--force"}, fails: "KEY is empty"},
		{args: []string{"del", "", "--prefix"}, fails: "would delete all keys"},
		{args: []string{"del", "--prefix"}, fails: "expects KEY"},
		{args: []string{"get", "a"}, want: "-5\n"},
		{args: []string{"del", "a"}, want: "deleted 1 key at revision 6\n"},
		{args: []string{"del", "a"}, want: "there is no such key; nothing was deleted\n"},
		{args: []string{"del", "a/", "--prefix", "-o", "json"}, want: "{\n  \"deleted\": 2,\n  \"revision\": 7\n}\n"},
		{args: []string{"del", "", "--prefix", "--force"}, want: "deleted 1 key at revision 8\n"},
	} {
		var out bytes.Buffer
		app := NewApp("v1", &out)
		app.Reader = strings.NewReader(c.input)
		err := cmdline.Execute(app, append([]string{"limpet"}, c.args...))
		isExpected := err == nil
		if c.fails != "" {
			isExpected = err != nil && strings.Contains(err.Error(), c.fails)
		}
		if out.String() != c.want || !isExpected {
			t.Errorf("%q: got %q, %v, want %q and the error %q", c.args, &out, err, c.want, c.fails)
		}
	}
}

// TestGetOfValuesThatGrow has many small values, for which the pages grow, and then more large ones than such a page
// may have.
func TestGetOfValuesThatGrow(t *testing.T) {
	cleanEnv(t)
	at, stop := runMember(t, sim.TempDir(t))
	defer stop()
	t.Setenv("LIMPET_ENDPOINTS", at)

	var want strings.Builder
	for i := range 300 {
		key, value := fmt.Sprintf("k%03d", i), "small"
		if i >= 220 && i < 226 {
			value = strings.Repeat("v", 1<<20)
		}
		mustRun(t, "put", key, value)
		fmt.Fprintf(&want, "%s\n%s\n", key, value)
	}
	if got := mustRun(t, "get", "--prefix", "k"); got != want.String() {
		t.Errorf("got %d bytes, want the %d of all keys and values", len(got), want.Len())
	}
}
