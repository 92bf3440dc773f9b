package printer

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"limpet/internal/shell"
)

// OneLine returns b in one line: text with \n for line ends, and other bytes in hex as in SQL.
func OneLine(b []byte) string {
	if !shell.IsText(b) {
		return fmt.Sprintf("x'%x'", b)
	}
	return shell.Escape(controlEscaper.Replace(string(b)))
}

var controlEscaper = strings.NewReplacer("\n", `\n`, "\r", `\r`, "\t", `\t`)

// Printable returns text from elsewhere in one line, without characters that could move a terminal's cursor.
func Printable(s string) string { return OneLine([]byte(s)) }

// Sentences is Printable for text that must stay readable: it replaces only the characters that cannot be printed.
func Sentences(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, s)
}

// JSONBytes has a value for two fields in JSON: NAME for text, and NAME_base64 for other bytes.
type JSONBytes struct {
	Text   *string
	Base64 []byte
}

// NewJSONBytes returns b as text if it is valid UTF-8.
func NewJSONBytes(b []byte) JSONBytes {
	if utf8.Valid(b) {
		return JSONBytes{Text: new(string(b))}
	}
	return JSONBytes{Base64: b}
}

// ClusterText returns the ID of a cluster, and its name if it has one.
func ClusterText(id, name string) string {
	if name == "" {
		return id
	}
	return id + " (" + Printable(name) + ")"
}
