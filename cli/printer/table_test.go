package printer

import "testing"

func TestCommandsCanBePasted(t *testing.T) {
	for line, want := range map[string]string{
		"  `limpet doctor`":            "  limpet doctor",
		"Run: `kubectl get pods -A`.":  "Run:\n  kubectl get pods -A",
		"`iotop -oa`, as root, helps.": "iotop -oa, as root, helps.",
		"  `limpet get 'a`b`'`":        "  limpet get 'a`b`'",
		"a name with ` in it":          "a name with ` in it",
	} {
		if got := wrapLine(line); got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}
