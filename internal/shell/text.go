package shell

import (
	"bytes"
	"fmt"
	"regexp"
	"unicode"
	"unicode/utf8"
)

// IsText reports whether a value is text: valid UTF-8 without control characters, except tabs and line ends. All other
// values are binary. Text may still need Escape or Filter.
func IsText(value []byte) bool {
	isBinary := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t' }
	return utf8.Valid(value) && !bytes.ContainsFunc(value, isBinary)
}

// obeyed matches what a terminal would obey: the control characters except tab and line feed, and Unicode's
// Bidi_Control, which reorders text.
var obeyed = regexp.MustCompile("[\x00-\x08\x0b-\x1f\x7f-\u009f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]")

// Filter replaces the characters that a terminal would obey, and bytes that are not UTF-8. Names and messages of other
// machines may have them.
func Filter(text string) string { return obeyed.ReplaceAllString(string([]rune(text)), "\ufffd") }

// Escape is like Filter, but writes those characters as in JSON, so that the reader can tell them apart.
func Escape(text string) string {
	escape := func(char string) string { return fmt.Sprintf(`\u%04x`, []rune(char)[0]) }
	return obeyed.ReplaceAllStringFunc(string([]rune(text)), escape)
}
