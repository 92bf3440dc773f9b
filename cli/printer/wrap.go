package printer

import (
	"io"
	"os"
	"strings"
	"unicode/utf8"
)

// wrapIndent begins a line that continues the one before it.
const wrapIndent = "  "

// Wrapped writes text. On a terminal, it breaks lines at spaces so that they fit ScreenWidth. It never breaks a
// word, or a command in backquotes, so that these can be copied.
func Wrapped(w io.Writer, text string) error {
	if f, ok := w.(*os.File); ok && IsTerminal(f) {
		lines := strings.Split(text, "\n")
		for i, line := range lines {
			lines[i] = wrapLine(line)
		}
		text = strings.Join(lines, "\n")
	}
	_, err := io.WriteString(w, text)
	return err
}

func wrapLine(line string) string {
	var words []string
	for word := range strings.SplitSeq(line, " ") {
		if last := len(words) - 1; last >= 0 && strings.Count(words[last], "`")%2 == 1 {
			words[last] += " " + word
		} else {
			words = append(words, word)
		}
	}
	done, current := "", words[0]
	for _, word := range words[1:] {
		if longer := current + " " + word; utf8.RuneCountInString(longer) <= ScreenWidth {
			current = longer
		} else {
			done, current = done+current+"\n", wrapIndent+word
		}
	}
	return done + current
}
