package shell

import (
	"testing"
	"unicode"
)

// TestObeyedCharacters compares Filter with Unicode's tables.
func TestObeyedCharacters(t *testing.T) {
	for r := range rune(0x3000) {
		want := unicode.In(r, unicode.Cc, unicode.Bidi_Control) && r != '\n' && r != '\t'
		if got := Filter(string(r)) != string(r); got != want {
			t.Errorf("%U: got %v, want %v", r, got, want)
		}
	}
}

func TestFilterAndEscape(t *testing.T) {
	const text = "ä\x1b[2J\x9b\u202e\t\n"
	if got, want := Filter(text), "ä\ufffd[2J\ufffd\ufffd\t\n"; got != want {
		t.Errorf("Filter: got %q, want %q", got, want)
	}
	if got, want := Escape(text), "ä\\u001b[2J\ufffd\\u202e\t\n"; got != want {
		t.Errorf("Escape: got %q, want %q", got, want)
	}
}
