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
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"limpet/cli/cmdline"
	"limpet/cli/printer"
)

// DiffCommand returns limpet diff.
func DiffCommand() *cli.Command {
	return historySubcommand(cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name:      "diff",
		Usage:     "compare the keys at two points in history",
		ArgsUsage: "FROM TO [PREFIX | KIND/NAME]",
		Description: "FROM and TO are revisions, TIMEs, or now. Each key is marked + (added), - (removed) or\n" +
			"~ (changed), with the size of its value. With --values, the command\n" +
			"also prints the lines that differ, if both values are text. Text output indents JSON, decodes\n" +
			"Kubernetes objects, and hides the values of Secrets. Keys that were written again with the\n" +
			"same value count as changed.\n\n" +
			"    limpet diff 4711 now\n" +
			"    limpet diff 2h 10m config/ --values\n" +
			"    limpet diff 1h now deployment/web -n shop --values\n" +
			"    limpet diff 10m now /registry/secrets/ --exit-code || echo secrets have changed\n\n" +
			"KIND/NAME names one Kubernetes object, as in kubectl. Without --namespace, it is a PREFIX if\n" +
			"a key begins with it at FROM or at TO.\n\n" +
			"With --exit-code, the exit code is 0 if nothing differs, 1 if something differs, and 2 after\n" +
			"an error.\n\n" + timeHelp,
		Flags: historyFlags(
			namespaceFlag(),
			&cli.BoolFlag{Name: "values", Usage: "also print the lines that differ"},
			&cli.BoolFlag{Name: "exit-code", Usage: "return exit code 1 if anything differs"},
			printer.OutputFlag()),
	}), 2, 3, runDiff)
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
	name, err := parseObjectName(c, strings.Join(args[2:], ""))
	if err != nil {
		return 0, err
	}
	var points [2]historyPoint
	now := time.Now()
	for i, text := range args[:2] {
		if points[i], err = parseHistoryPoint(text, now); err != nil {
			return 0, err
		}
	}

	h.needsNoMember = !slices.Contains(args[:2], "now")
	h.cacheBytes = objectCacheBytes() // both states and their values are in the same objects
	states, err := h.statesOf(c.Context, points, name)
	if err != nil {
		return 0, err
	}

	out := bufio.NewWriter(c.App.Writer)
	p := diffPrinter{w: out, json: json.NewEncoder(out), asJSON: c.String("output") == "json", showValues: c.Bool("values")}
	err = eachDifference(c.Context, states[0], states[1], states[0].scope, func(d difference) error {
		n++
		p.count[d.sign]++
		return p.print(d)
	})
	if err == nil && !p.asJSON {
		_, err = fmt.Fprintf(out, "%d added, %d removed, %d changed from revision %d to %d\n",
			p.count['+'], p.count['-'], p.count['~'], states[0].Revision, states[1].Revision)
	}
	return n, cmp.Or(err, out.Flush())
}

// statesOf returns the states whose scope is the prefix or the object that a name stands for.
func (h *historyClient) statesOf(ctx context.Context, points [2]historyPoint, name objectName) ([2]*state, error) {
	var ofPrefix [2]*state
	if name.namespace == "" {
		var err error
		ofPrefix, err = h.statesAt(ctx, points, prefixRange(name.text))
		if err != nil || !h.mayBeObject(ctx, name) {
			return ofPrefix, err
		}
		for _, s := range ofPrefix {
			keys := keyIterator{state: s, rest: s.scope}
			if first, err := keys.peek(ctx); first != nil || err != nil {
				return ofPrefix, err
			}
		}
	}

	key, err := h.findObject(ctx, name)
	switch {
	case err != nil && name.namespace != "":
		return ofPrefix, err
	case err != nil: // a prefix without keys is no error
		h.note("%s is taken as a prefix, not as a Kubernetes object: %v", printer.Printable(name.text), err)
		return ofPrefix, nil
	case key == "":
		return ofPrefix, nil
	}
	return h.statesAt(ctx, points, keyRange{key: key})
}

func (h *historyClient) statesAt(ctx context.Context, points [2]historyPoint, keys keyRange) ([2]*state, error) {
	from, err := h.stateAt(ctx, points[0], keys)
	if err != nil {
		return [2]*state{}, err
	}
	to, err := h.stateAt(ctx, points[1], keys)
	return [2]*state{from, to}, err
}

// difference is a key that differs between two revisions. before or after is nil if the key did not exist then.
type difference struct {
	sign          byte // one of + - and ~
	before, after *mvccpb.KeyValue
}

// diffBatch is the number of keys that are found before their values are read.
const diffBatch = 20_000

// eachDifference calls fn for each key that differs between two states, in the order of keys. It reads the values of
// these keys only.
func eachDifference(ctx context.Context, from, to *state, r keyRange, fn func(difference) error) error {
	a, b := &keyIterator{state: from, rest: r}, &keyIterator{state: to, rest: r}
	for {
		keys, err := nextChangedKeys(ctx, a, b)
		if len(keys) == 0 || err != nil {
			return err
		}
		before, after := from.Values(ctx, keys), to.Values(ctx, keys)
		for range keys {
			d := difference{sign: '~'}
			if d.before, err = before(); err != nil {
				return err
			}
			if d.after, err = after(); err != nil {
				return err
			}
			switch {
			case d.before == nil && d.after == nil:
				return errors.New("a key was deleted in the meantime: run the command again")
			case d.before == nil:
				d.sign = '+'
			case d.after == nil:
				d.sign = '-'
			case d.before.ModRevision == d.after.ModRevision && bytes.Equal(d.before.Value, d.after.Value):
				continue
			}
			if err := fn(d); err != nil {
				return err
			}
		}
	}
}

// nextChangedKeys returns up to diffBatch keys that may differ; none at the end.
func nextChangedKeys(ctx context.Context, a, b *keyIterator) (keys []string, _ error) {
	sameHistory := a.state.isForeign == b.state.isForeign
	for len(keys) < diffBatch {
		before, err := a.peek(ctx)
		if err != nil {
			return nil, err
		}
		after, err := b.peek(ctx)
		switch {
		case err != nil, before == nil && after == nil:
			return keys, err
		case after == nil, before != nil && bytes.Compare(before.Key, after.Key) < 0:
			keys = append(keys, string(a.take().Key))
		case before == nil, !bytes.Equal(before.Key, after.Key):
			keys = append(keys, string(b.take().Key))
		default:
			a.take()
			b.take()
			if before.ModRevision != after.ModRevision || !sameHistory {
				keys = append(keys, string(after.Key))
			}
		}
	}
	return keys, nil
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
	return printChangedLines(p.w, before, after)
}

// displayText returns a value as text: JSON indented, and a Secret or an object of Kubernetes in protobuf as YAML. ok
// is false if it is not text.
func displayText(kv *mvccpb.KeyValue) (text string, ok bool) {
	switch {
	case kv == nil:
		return "", true
	case isPlainText(kv.Key, kv.Value):
		return indentJSON(kv.Value), true
	}
	return objectText(kv.Key, kv.Value)
}
