package ops

import "testing"

func TestPrefixEnd(t *testing.T) {
	for text, want := range map[string]string{"a/": "a0", "a\xff": "b", "\xff\xff": "\x00"} {
		prefix := []byte(text)
		if got := prefixEnd(prefix); string(got) != want || string(prefix) != text {
			t.Errorf("%q: got %q to %q, want the end %q", text, prefix, got, want)
		}
	}
}
