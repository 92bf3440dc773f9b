package shell

import (
	"bytes"
	"fmt"
	"unicode"
	"unicode/utf8"
)

// IsText reports whether a value is text: valid UTF-8 without control characters, except tabs and line ends. All other
// values are binary. Text may still need Escape or Filter.
func IsText(value []byte) bool {
	isBinary := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t' }
	return utf8.Valid(value) && !bytes.ContainsFunc(value, isBinary)
}

// Filter replaces the characters that a terminal would obey, and bytes that are not UTF-8. Names and messages of other
// machines may have them.
func Filter(text string) string { return replaceObeyed(text, func(rune) string { return "\ufffd" }) }

// Escape is like Filter, but writes those characters as in JSON, so that the reader can tell them apart.
func Escape(text string) string {
	return replaceObeyed(text, func(r rune) string { return fmt.Sprintf(`\u%04x`, r) })
}

// replaceObeyed replaces the control characters except tab and line feed, and those that reorder text.
func replaceObeyed(text string, replace func(rune) string) string {
	out := make([]byte, 0, len(text))
	for _, r := range text {
		isObeyed := unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
		if isObeyed && r != '\n' && r != '\t' {
			out = append(out, replace(r)...)
			continue
		}
		out = utf8.AppendRune(out, r)
	}
	return string(out)
}
