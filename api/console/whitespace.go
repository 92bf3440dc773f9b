package console

import (
	"strings"
	"unicode"

	"limpet/internal/linediff"
	"limpet/internal/shell"
)

// This file makes differences in white space visible. They are shown as \xNN, like those in keys.

// changedLines compares two texts. If the texts differ, so do the lines.
func changedLines(before, after string) []linediff.Line {
	if hasOnlyCRLF(before) && hasOnlyCRLF(after) {
		before = strings.ReplaceAll(before, "\r\n", "\n")
		after = strings.ReplaceAll(after, "\r\n", "\n")
	}

	bothExist := before != "" && after != ""
	if bothExist && strings.HasSuffix(before, "\n") != strings.HasSuffix(after, "\n") {
		before = showLastLineEnd(before)
		after = showLastLineEnd(after)
	}

	return linediff.Changes(breakLongLines(before), breakLongLines(after))
}

// hasOnlyCRLF reports whether text is empty, or has line ends that are all CRLF.
func hasOnlyCRLF(text string) bool {
	n := strings.Count(text, "\r\n")
	return text == "" || n > 0 && n == strings.Count(text, "\n")
}

func showLastLineEnd(text string) string {
	if rest, ok := strings.CutSuffix(text, "\n"); ok {
		return rest + `\x0a`
	}
	return text
}

// visibleLine returns a line of a comparison as it is shown. In a changed line, it escapes a space at the end, and all
// other kinds of white space.
func visibleLine(l linediff.Line) string {
	if l.Sign == ' ' {
		return visibleText(l.Text)
	}
	return visibleText(escape(l.Text, func(r rune, rest string) bool {
		return !unicode.IsSpace(r) || r == ' ' && rest != ""
	}))
}

// setRawLines compares two values as they are stored, since their formatted texts are equal.
func (d *difference) setRawLines(before, after *value) {
	oldText, oldErr := before.comparable(formatText)
	newText, newErr := after.comparable(formatText)
	areText := shell.IsText([]byte(oldText)) && shell.IsText([]byte(newText))
	if oldErr == nil && newErr == nil && areText {
		d.setLines(changedLines(oldText, newText))
	}
}
