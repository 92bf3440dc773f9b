package console

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"limpet/internal/jsonyaml"
	"limpet/internal/kubeobject"
	"limpet/internal/linediff"
	"limpet/internal/shell"
	"limpet/sqlstore"
)

const (
	// historyRows is the number of versions on a page.
	historyRows = 20
	// maxDiffLines bounds the lines of two values that are compared, and maxDiffRows those of a kind that are shown.
	maxDiffLines = 50000
	maxDiffRows  = 1000
)

// historyView has versions of a key, the newest first, and the differences that the shown one has made.
type historyView struct {
	*keyView
	Rows  []listRow
	Until int64 // the revision at which the list begins; 0: the newest
	Older int64 // the same for the next page; 0: there is none
	Floor int64
	Diff  *difference
}

func (q *request) historyPage() (*page, error) {
	k, err := q.keyView("history")
	if err != nil {
		return nil, err
	}
	v := &historyView{keyView: k, Floor: q.cfg.Store.Floor()}
	if v.Until, err = q.number("until"); err != nil {
		return nil, err
	}
	if err := q.listVersions(v); err != nil {
		return nil, err
	}
	before, err := q.previous(k.Shown)
	if err != nil {
		return nil, err
	}
	v.Diff, err = compare(k.Key, cmp.Or(before, new(sqlstore.Change)).Value, k.Shown.Value, k.viewOptions)
	if before == nil && k.Shown.Version != 1 {
		v.Diff.Note = "A compaction has removed the version before this one. " + v.Diff.Note
	}
	return &page{template: "history", Title: "History of " + keyText(k.Key), Section: "keys", Data: v}, err
}

func (q *request) listVersions(v *historyView) error {
	view, err := q.viewAt(v.Until)
	if err != nil {
		return err
	}
	var before *kubeobject.Object
	_, err = view.Changes(sqlstore.ChangesOptions{Span: sqlstore.Span{Key: v.Key, Single: true}, Limit: historyRows + 1, Values: true}, func(c *sqlstore.Change) error {
		row, object := rowOf(c, 0), kubeobject.Read(c.Value)
		row.Writer, before = writerOf(c, object, before), object
		v.Rows = append(v.Rows, row)
		return nil
	})
	if slices.Reverse(v.Rows); len(v.Rows) > historyRows {
		v.Rows, v.Older = v.Rows[:historyRows], v.Rows[historyRows].Revision
	}
	return err
}

// difference is how two values differ.
type difference struct {
	Lines          []linediff.Line
	Note           string
	Secret, Masked bool
}

// compare compares two values in the best format that both have. Its result is never nil.
func compare(key string, before, after []byte, o viewOptions) (*difference, error) {
	a, b := newValue(key, before, o), newValue(key, after, o)
	d := &difference{Secret: a.Secret || b.Secret, Masked: a.Masked || b.Masked}
	oldFormat, newFormat := a.format(""), b.format("")
	if oldFormat != newFormat && a.raw != "" && b.raw != "" {
		oldFormat, newFormat = formatHex, formatHex
		if shell.IsText([]byte(a.raw)) && shell.IsText([]byte(b.raw)) {
			oldFormat, newFormat = formatText, formatText
		}
	}
	oldText, oldErr := a.comparable(oldFormat)
	newText, newErr := b.comparable(newFormat)
	switch err := cmp.Or(oldErr, newErr); {
	case errors.Is(err, jsonyaml.ErrTooComplex):
		d.Note = "These values are too large to be compared here."
	case err != nil:
		return d, err
	case slices.Equal(before, after):
		d.Note = "The value is the same."
	case oldText != newText:
		d.setLines(changedLines(oldText, newText))
	case d.Masked || b.Object.HasEntries():
		d.Note = "The difference is in a part that is hidden: managedFields, or the values of a Secret."
	default:
		d.Note = "The values differ only in white space, or in how they are written."
		d.setRawLines(a, b)
	}
	return d, nil
}

// comparable returns the value as lines, or jsonyaml.ErrTooComplex.
func (v *value) comparable(format string) (string, error) {
	text, err := v.in(format)
	switch {
	case format == formatHex && len(text) > maxEditBytes, strings.Count(text, "\n") > maxDiffLines:
		return "", jsonyaml.ErrTooComplex
	case format == formatHex:
		return hexDump(text, 0), nil
	}
	return text, err
}

// breakLongLines makes a difference visible wherever it is in a long line.
func breakLongLines(text string) string {
	const maxLineBytes = 2000
	var b strings.Builder
	for line := range strings.Lines(text) {
		for len(line) > maxLineBytes {
			end := runeStart(line, maxLineBytes)
			b.WriteString(line[:end] + "…\n")
			line = line[end:]
		}
		b.WriteString(line)
	}
	return b.String()
}

// setLines takes the first lines of each kind, so that many removed ones do not hide all that were added.
func (d *difference) setLines(lines []linediff.Line) {
	sizes, rows := map[byte]int{}, map[byte]int{} // by sign
	for _, l := range lines {
		if rows[l.Sign]++; sizes[l.Sign] > partBytes/2 || rows[l.Sign] > maxDiffRows {
			d.Note = "Only the first differences are shown."
			continue
		}
		l.Text = visibleLine(l)
		d.Lines = append(d.Lines, l)
		sizes[l.Sign] += len(l.Text)
	}
}
