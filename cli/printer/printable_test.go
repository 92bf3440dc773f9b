package printer

import "testing"

func TestOneLine(t *testing.T) {
	for in, want := range map[string]string{
		"a/b": "a/b", "ä €": "ä €", "a\nb\t": `a\nb\t`, "\x00\xff": "x'00ff'", "\x1b[2J": "x'1b5b324a'", "": "",
		"5\u00a0km": "5\u00a0km", "a\u202eb": `a\u202eb`,
	} {
		if got := OneLine([]byte(in)); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
}

func TestSizeText(t *testing.T) {
	for _, c := range []struct {
		n    int64
		want string
	}{
		{-1, "none"},
		{0, "0.0 KiB"},
		{51, "0.0 KiB"},
		{1 << 10, "1.0 KiB"},
		{20 << 10, "20.0 KiB"},
		{1<<20 - 1, "1024.0 KiB"},
		{1 << 20, "1.0 MiB"},
		{5<<20 + 512<<10, "5.5 MiB"},
		{1 << 30, "1.0 GiB"},
		{8 << 30, "8.0 GiB"},
	} {
		if got := SizeText(c.n); got != c.want {
			t.Errorf("bytesText(%d): got %q, want %q", c.n, got, c.want)
		}
	}
}
