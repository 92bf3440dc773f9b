package printer

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"limpet/internal/shell"
)

// ScreenWidth is the maximum width of a table. It leaves room for the prompt of a serial console.
const ScreenWidth = 100

const (
	columnGap = 2
	// minColumnWidth is the width to which a column may be cut.
	minColumnWidth = 8
)

// Table has rows of cells. The first row has the names of the columns.
type Table [][]string

// Add adds a row.
func (t *Table) Add(cells ...string) { *t = append(*t, cells) }

// Print writes the table. If it is too wide for the screen, it cuts the widest of the columns in cut, and marks
// it with ….
func (t Table) Print(w io.Writer, cut ...int) error {
	widths := make([]int, len(t[0]))
	total := -columnGap
	for i := range widths {
		for _, row := range t {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
		total += widths[i] + columnGap
	}
	for ; total > ScreenWidth && len(cut) > 0; total-- {
		widest := slices.MaxFunc(cut, func(a, b int) int { return widths[a] - widths[b] })
		if widths[widest] <= minColumnWidth {
			break
		}
		widths[widest]--
	}
	for _, row := range t {
		var line strings.Builder
		for i, cell := range row {
			if n := utf8.RuneCountInString(cell); n > widths[i] {
				cell = string([]rune(cell)[:widths[i]-1]) + "…"
			}
			fmt.Fprintf(&line, "%-*s", widths[i]+columnGap, cell)
		}
		if _, err := fmt.Fprintln(w, shell.Filter(strings.TrimRight(line.String(), " "))); err != nil {
			return err
		}
	}
	return nil
}

// wrapIndent begins a line that continues the one before it.
const wrapIndent = "  "

// Wrapped writes text. On a terminal, it breaks lines at spaces so that they fit ScreenWidth. It never breaks a
// word, or a command in backquotes, so that these can be copied. A terminal does not get the backquotes, which a shell
// would interpret, and a command at the end of a line gets a line of its own.
func Wrapped(w io.Writer, text string) error {
	if f, ok := w.(*os.File); ok && IsTerminal(f) {
		lines := strings.Split(text, "\n")
		for i, line := range lines {
			lines[i] = wrapLine(line)
		}
		text = strings.Join(lines, "\n")
	}
	_, err := io.WriteString(w, shell.Filter(text))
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
	done, current := "", ""
	for i, word := range words {
		endsLine := false
		if end := strings.LastIndex(word, "`"); end > 0 && word[0] == '`' {
			command, rest := word[1:end], word[end+1:]
			endsLine = i == len(words)-1 && strings.TrimSuffix(rest, ".") == ""
			word = command + rest
			if endsLine {
				word = command
			}
		}
		fits := !endsLine && utf8.RuneCountInString(current+" "+word) <= ScreenWidth
		switch {
		case i == 0:
			current = word
		case fits || strings.TrimSpace(current) == "":
			current += " " + word
		default:
			done, current = done+current+"\n", wrapIndent+word
		}
	}
	return done + current
}
