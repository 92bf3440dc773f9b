// Package shell answers: how is text printed so that a user can paste it into a shell, and a terminal does not obey it?
package shell

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Command is a command line for a user to paste. Its methods return a changed copy.
type Command struct{ variables, words []string }

// New returns the command with these words.
func New(words ...string) Command { return Command{}.With(words...) }

// With adds arguments.
func (c Command) With(words ...string) Command {
	c.words = slices.Clip(c.words)
	for _, word := range words {
		c.words = append(c.words, Word(word))
	}
	return c
}

// WithUnknown adds an argument that begins with prefix, and ends with a variable that the user must set first.
func (c Command) WithUnknown(prefix, variable string) Command {
	if prefix != "" {
		prefix = Word(prefix)
	}
	c.words = append(slices.Clip(c.words), prefix+FromVariable(variable).quoted)
	return c
}

// Set adds a variable for the command.
func (c Command) Set(name string, v Value) Command {
	c.variables = append(slices.Clip(c.variables), name+"="+v.quoted)
	return c
}

func (c Command) String() string { return strings.Join(slices.Concat(c.variables, c.words), " ") }

// Line is New(words...).String().
func Line(words ...string) string { return New(words...).String() }

// commandStart matches the beginning of each command in a line, with its sudo if it has one.
var commandStart = regexp.MustCompile(`(^|; |&& |\|\| )(?:sudo )?(\S)`)

// WithSudo returns a line of commands in which each runs as root.
func WithSudo(commands string) string { return commandStart.ReplaceAllString(commands, "${1}sudo $2") }

// Value is the value of a variable, which may be a secret. It cannot become an argument: arguments show in the
// process list and in sudo's log, and k3s's installer writes them into a unit that all users can read.
type Value struct{ quoted string }

// Literal returns a value that the line shows.
func Literal(text string) Value { return Value{Word(text)} }

// FromVariable returns a value that the user must set first. Until then, the shell refuses the line.
func FromVariable(name string) Value { return Value{`"${` + name + `:?}"`} }

// FromFile returns the content of a file. sudo is empty, or that command and a space.
func FromFile(sudo, path string) Value { return Value{`"$(` + sudo + Line("cat", path) + `)"`} }

var plainWord = regexp.MustCompile(`^[-\w/.:,@=+]+$`)

// Word returns text as one word, in one line. It is for a part of a command in a sentence.
func Word(text string) string {
	flag, value, hasValue := strings.Cut(text, "=")
	switch {
	case plainWord.MatchString(text):
		return text
	case hasValue && strings.HasPrefix(flag, "--") && plainWord.MatchString(flag):
		return flag + "=" + Quoted(value)
	}
	return Quoted(text)
}

// Quoted is Word, but always has quotes.
func Quoted(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	word := "$'"
	for _, b := range []byte(text) {
		word += fmt.Sprintf(`\x%02x`, b)
	}
	return word + "'"
}
