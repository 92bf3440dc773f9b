package console

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"limpet/internal/fileutil"
	"limpet/sqlstore"
)

const (
	// maxKeyBytes is how much of a key is shown, and put into links.
	maxKeyBytes = 400
	// longKeyMark follows that part in a link to a longer key. After it comes the ID of one of the key's rows.
	// escapeKey never returns it.
	longKeyMark = `\x#`
)

// escape replaces by \xNN the bytes that are not UTF-8, and those of characters that keep does not accept.
func escape(s string, keep func(r rune, rest string) bool) string {
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		if (r != utf8.RuneError || size > 1) && keep(r, s[size:]) {
			b.WriteString(s[:size])
		} else {
			for i := range size {
				fmt.Fprintf(&b, `\x%02x`, s[i])
			}
		}
		s = s[size:]
	}
	return b.String()
}

// escapeKey returns a key as one line of visible characters, which a form returns unchanged.
func escapeKey(key string) string {
	return escape(key, func(r rune, rest string) bool {
		return unicode.IsPrint(r) && !(r == '\\' && strings.HasPrefix(rest, "x")) && !(r == ' ' && rest == "")
	})
}

// unescapeKey is the inverse of escapeKey. Any other backslash stands for itself.
func unescapeKey(text string) string {
	var key []byte
	for i := 0; i < len(text); i++ {
		c := text[i]
		if strings.HasPrefix(text[i:], `\x`) && i+4 <= len(text) {
			if n, err := strconv.ParseUint(text[i+2:i+4], 16, 8); err == nil {
				c, i = byte(n), i+3
			}
		}
		key = append(key, c)
	}
	return string(key)
}

// keyText returns a key, or another short text that a client has chosen, as it is shown.
func keyText(key string) string {
	if len(key) > maxKeyBytes {
		return escapeKey(key[:runeStart(key, maxKeyBytes)]) + "…"
	}
	return escapeKey(key)
}

// keyRef returns the key of a row as a parameter.
func keyRef(row *sqlstore.Row) string {
	if len(row.Key) > maxKeyBytes {
		return escapeKey(row.Key[:maxKeyBytes]) + longKeyMark + strconv.FormatInt(int64(row.ID), 10)
	}
	return escapeKey(row.Key)
}

// runeStart returns where the character at offset i begins, or len(s) if s is shorter.
func runeStart(s string, i int) int {
	if i >= len(s) {
		return len(s)
	}
	for back := 0; back < utf8.UTFMax && back <= i; back++ {
		if utf8.RuneStart(s[i-back]) {
			return i - back
		}
	}
	return i
}

// visibleText returns a value without characters that could hide or reorder others.
func visibleText(s string) string {
	return escape(s, func(r rune, rest string) bool {
		return unicode.IsGraphic(r) || unicode.Is(unicode.Join_Control, r) || r == '\n' || r == '\t' || r == '\r' && strings.HasPrefix(rest, "\n")
	})
}

// countText returns a number with its digits in groups of three.
func countText(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", countText(n/1000), n%1000)
}

// pluralText returns a count with the words that fit it. Templates have int and int64.
func pluralText(count any, one, many string) string {
	n := reflect.ValueOf(count).Int()
	if n == 1 {
		return "1 " + one
	}
	return countText(n) + " " + many
}

var numberWithUnit = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(\d) (%|(?:[kKMGT]i?B|B|[µm]?s|min|h|days|months|years)\b)`)
})

// unbroken keeps each number in a text on one line with its unit.
func unbroken(text string) string { return numberWithUnit().ReplaceAllString(text, "$1\u00a0$2") }

// numberText rounds to three digits, or to a whole number.
func numberText(v float64) string {
	if v >= 100 {
		return countText(int64(math.Round(v)))
	}
	return strconv.FormatFloat(math.Round(v*100)/100, 'g', 3, 64)
}

func sizeText(n int64) string { return bytesText(float64(n)) }

func bytesText(n float64) string {
	n, unit := fileutil.ScaleSize(n)
	return numberText(n) + " " + unit
}

func secondsText(s float64) string {
	switch {
	case s < 0.001:
		return numberText(math.Round(s*1e6)) + " µs"
	case s < 1:
		return numberText(s*1e3) + " ms"
	case s < 120:
		return numberText(s) + " s"
	case s < 7200:
		return numberText(math.Round(s/60)) + " min"
	}
	return numberText(s/3600) + " h"
}
