package finding

import "testing"

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		levels []Level
		want   Level
		status int
	}{
		{nil, OK, 0},
		{[]Level{OK, Note}, OK, 0},
		{[]Level{Note, Warning, OK}, Warning, 1},
		{[]Level{"of a later release"}, Warning, 1},
		{[]Level{Warning, Critical}, Critical, 2},
	} {
		var l List
		for _, level := range c.levels {
			l = append(l, Finding{Level: level})
		}
		if l.Level() != c.want || l.ExitStatus() != c.status {
			t.Errorf("%v: got %s and %d, want %s and %d", c.levels, l.Level(), l.ExitStatus(), c.want, c.status)
		}
	}
}

func TestSortKeepsTheOrderWithinALevel(t *testing.T) {
	l := List{
		{ID: "e", Level: OK}, {ID: "b", Level: Warning}, {ID: "d", Level: Note}, {ID: "c", Level: Warning},
		{ID: "a", Level: Critical},
	}
	l.Sort()
	got := ""
	for _, f := range l.Problems() {
		got += f.ID
	}
	if got != "abcd" || len(l) != 5 {
		t.Errorf("got problems %s of %d findings, want abcd of 5", got, len(l))
	}
}

func TestSentence(t *testing.T) {
	for text, want := range map[string]string{
		"":                    "",
		"the disk is full":    "The disk is full.",
		"pi1 does not answer": "pi1 does not answer.",
		"limpet has stopped.": "limpet has stopped.",
	} {
		if got := Sentence(text, "pi1"); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestUnknownIsNeverGreen(t *testing.T) {
	for level, want := range map[Level]Level{OK: Note, Note: Note, Warning: Warning} {
		f := ServiceRuns.At(level).Unknown().New("It was not checked.")
		if f.Level != want || f.Label() != "unknown" {
			t.Errorf("%s: level %s, label %s", level, f.Level, f.Label())
		}
	}
}
