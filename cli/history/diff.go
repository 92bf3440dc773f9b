package history

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/cli/cmdline"
	"limpet/cli/printer"
	"limpet/linediff"
)

// DiffCommand returns limpet diff.
func DiffCommand() *cli.Command {
	return historySubcommand(&cli.Command{
		Name:      "diff",
		Usage:     "compare the keys at two points in history",
		ArgsUsage: "FROM TO [PREFIX]",
		Description: "FROM and TO are revisions, TIMEs, or now. The command prints + for keys that were\n" +
			"added, - for removed keys and ~ for changed ones, with the sizes of their values. With\n" +
			"--values, it also prints the lines that differ, if both values are text. It indents\n" +
			"JSON for that. Keys that were written again with the same value count as changed.\n\n" +
			"    limpet diff 4711 now\n" +
			"    limpet diff 2h 10m config/ --values\n" +
			"    limpet diff 10m now /registry/secrets/ --exit-code || echo secrets have changed\n\n" +
			"With --exit-code, the exit code is 0 if nothing differs, 1 if something does, and 2\n" +
			"after an error.\n\n" + timeHelp,
		Flags: historyFlags(
			&cli.BoolFlag{Name: "values", Usage: "also print the lines that differ"},
			&cli.BoolFlag{Name: "exit-code", Usage: "return exit code 1 if anything differs"},
			printer.OutputFlag()),
	}, 2, 3, runDiff)
}

func runDiff(c *cli.Context, h *historyClient, args []string) error {
	n, err := diffKeys(c, h, args)
	switch {
	case !c.Bool("exit-code"):
		return err
	case err != nil:
		return cmdline.NewUsageError(err) // exit code 2, as with diff
	case n > 0:
		return cmdline.ExitCode(1)
	}
	return nil
}

func diffKeys(c *cli.Context, h *historyClient, args []string) (n int, err error) {
	if o := c.String("output"); o != "text" && o != "json" {
		return 0, cmdline.InvalidValue("output", o, "text or json")
	}
	var revs [2]int64
	now := time.Now()
	for i, text := range args[:2] {
		point, err := parseHistoryPoint(text, now)
		if err != nil {
			return 0, err
		}
		m, err := h.resolve(c.Context, point)
		if err != nil {
			return 0, err
		}
		revs[i] = m.Revision
	}
	prefix := ""
	if len(args) > 2 {
		prefix = args[2]
	}
	out := bufio.NewWriter(c.App.Writer)
	p := diffPrinter{w: out, json: json.NewEncoder(out), asJSON: c.String("output") == "json", showValues: c.Bool("values")}
	err = h.eachDifference(c.Context, revs, prefix, func(d difference) error { n++; p.count[d.sign]++; return p.print(d) })
	if err == nil && !p.asJSON {
		_, err = fmt.Fprintf(out, "%d added, %d removed, %d changed from revision %d to %d\n", p.count['+'], p.count['-'], p.count['~'], revs[0], revs[1])
	}
	if ferr := out.Flush(); err == nil {
		err = ferr
	}
	return n, err
}

// difference is a key that differs between two revisions. before or after is nil if the key did not exist then.
type difference struct {
	sign          byte // one of + - and ~
	before, after *mvccpb.KeyValue
}

// keyIterator reads the keys of one revision in order, a page at a time.
type keyIterator struct {
	l         *historyClient
	rev       int64
	next, end string
	page      []*mvccpb.KeyValue
	last      bool
}

// diffPageSize is the number of keys, without values, that are read at once.
const diffPageSize = 500

// peek returns the current key, or nil after the last one.
func (it *keyIterator) peek(ctx context.Context) (*mvccpb.KeyValue, error) {
	if len(it.page) == 0 && !it.last {
		resp, err := it.l.readRange(ctx, it.next, clientv3.WithRange(it.end), clientv3.WithKeysOnly(), clientv3.WithLimit(diffPageSize), clientv3.WithRev(it.rev))
		if err != nil {
			return nil, it.l.explainReadError(ctx, it.rev, err)
		}
		it.page, it.last = resp.Kvs, !resp.More || len(resp.Kvs) == 0
		if !it.last {
			it.next = string(it.page[len(it.page)-1].Key) + "\x00"
		}
	}
	if len(it.page) == 0 {
		return nil, nil
	}
	return it.page[0], nil
}

// eachDifference calls fn for each key that differs between the revisions, in the order of keys. It reads
// values of these keys only, one pair at a time.
func (h *historyClient) eachDifference(ctx context.Context, revs [2]int64, prefix string, fn func(difference) error) error {
	begin, end := prefixRange(prefix)
	a, b := keyIterator{l: h, rev: revs[0], next: begin, end: end}, keyIterator{l: h, rev: revs[1], next: begin, end: end}
	for {
		before, err := a.peek(ctx)
		if err != nil {
			return err
		}
		after, err := b.peek(ctx)
		if err != nil {
			return err
		}
		if before == nil && after == nil {
			return nil
		}
		order := 0
		switch {
		case before == nil:
			order = 1
		case after == nil:
			order = -1
		default:
			order = bytes.Compare(before.Key, after.Key)
		}
		key := after
		if order <= 0 {
			key, a.page = before, a.page[1:]
		}
		if order >= 0 {
			b.page = b.page[1:]
		}
		if order == 0 && before.ModRevision == after.ModRevision {
			continue
		}
		d, err := h.readBoth(ctx, string(key.Key), revs)
		if err == nil {
			err = fn(d)
		}
		if err != nil {
			return err
		}
	}
}

// readBoth reads a key at both revisions.
func (h *historyClient) readBoth(ctx context.Context, key string, revs [2]int64) (d difference, err error) {
	var found [2]*mvccpb.KeyValue
	for i, rev := range revs {
		resp, err := h.readRange(ctx, key, clientv3.WithRev(rev))
		if err != nil {
			return d, h.explainReadError(ctx, rev, err)
		}
		if len(resp.Kvs) > 0 {
			found[i] = resp.Kvs[0]
		}
	}
	d.before, d.after, d.sign = found[0], found[1], '~'
	switch {
	case d.before == nil && d.after == nil:
		return d, errors.New("a key was deleted in the meantime: run the command again")
	case d.before == nil:
		d.sign = '+'
	case d.after == nil:
		d.sign = '-'
	}
	return d, nil
}

// diffPrinter prints differences.
type diffPrinter struct {
	w          io.Writer
	json       *json.Encoder
	asJSON     bool
	showValues bool
	count      [256]int // by sign
}

// diffJSON is one line of limpet diff --output json.
type diffJSON struct {
	Change    string     `json:"change"` // added, removed or changed
	Key       *string    `json:"key,omitempty"`
	KeyBase64 []byte     `json:"key_base64,omitempty"`
	Before    *stateJSON `json:"before,omitempty"`
	After     *stateJSON `json:"after,omitempty"`
}

type stateJSON struct {
	Mod         int64   `json:"mod_revision"`
	Version     int64   `json:"version"`
	Lease       int64   `json:"lease,omitempty"`
	Size        int     `json:"size_bytes"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
}

var changeNames = map[byte]string{'+': "added", '-': "removed", '~': "changed"}

func (p *diffPrinter) print(d difference) error {
	kv := cmp.Or(d.after, d.before)
	if p.asJSON {
		key := printer.NewJSONBytes(kv.Key)
		return p.json.Encode(diffJSON{changeNames[d.sign], key.Text, key.Base64, p.toStateJSON(d.before), p.toStateJSON(d.after)})
	}
	size := fmt.Sprintf("%d bytes", len(kv.Value))
	if d.sign == '~' {
		size = fmt.Sprintf("%d → %d bytes", len(d.before.Value), len(d.after.Value))
		if bytes.Equal(d.before.Value, d.after.Value) {
			size = fmt.Sprintf("%d bytes, the same value", len(kv.Value))
		}
	}
	_, err := fmt.Fprintf(p.w, "%c %s  %s\n", d.sign, printer.OneLine(kv.Key), size)
	if err != nil || !p.showValues {
		return err
	}
	return p.printValues(d)
}

func (p *diffPrinter) toStateJSON(kv *mvccpb.KeyValue) *stateJSON {
	if kv == nil {
		return nil
	}
	s := &stateJSON{Mod: kv.ModRevision, Version: kv.Version, Lease: kv.Lease, Size: len(kv.Value)}
	if p.showValues {
		value := printer.NewJSONBytes(kv.Value)
		s.Value, s.ValueBase64 = value.Text, value.Base64
	}
	return s
}

// printValues prints the lines in which the two values differ, if both are text.
func (p *diffPrinter) printValues(d difference) error {
	before, isText := displayText(d.before)
	after, isTextToo := displayText(d.after)
	if !isText || !isTextToo {
		_, err := fmt.Fprintln(p.w, "    (not text)")
		return err
	}
	for _, l := range linediff.Changes(before, after) {
		text := fmt.Sprintf("    %c %s\n", l.Sign, printer.Printable(l.Text))
		if l.Sign == 0 {
			text = "      …\n"
		}
		if _, err := io.WriteString(p.w, text); err != nil {
			return err
		}
	}
	return nil
}

// displayText returns a value as text, with JSON indented. ok is false if it is not text.
func displayText(kv *mvccpb.KeyValue) (text string, ok bool) {
	if kv == nil {
		return "", true
	}
	if !printer.IsText(kv.Value) {
		return "", false
	}
	value := bytes.TrimSpace(kv.Value)
	if len(value) > 0 && (value[0] == '{' || value[0] == '[') {
		var b bytes.Buffer
		if json.Indent(&b, value, "", "  ") == nil {
			return b.String(), true
		}
	}
	return string(kv.Value), true
}
