package history

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"limpet/api/keyhistory"
	"limpet/cli/cmdline"
	"limpet/cli/printer"
	"limpet/internal/kubeobject"
	"limpet/internal/plural"
	"limpet/internal/shell"
)

// HistoryCommand returns limpet history.
func HistoryCommand() *cli.Command {
	return historySubcommand(cmdline.Declare(cmdline.Harmless, &cli.Command{
		Name:      "history",
		Usage:     "show what happened to a key, and when",
		ArgsUsage: "KEY | KIND/NAME",
		Description: "Prints one line for each change, the newest last. For Kubernetes objects, it shows who wrote\n" +
			"them: the manager, the operation and the subresource, if there is one. limpet reads these from\n" +
			"the managedFields entry that the write added, and shows - if there is none. In the backup, the\n" +
			"search for a single key stops at its creation, unless you give --limit or --since.\n\n" +
			"    limpet history config/region\n" +
			"    limpet history config/ --prefix --since 2h\n" +
			"    limpet history deployment/web -n shop --limit 5 --output json\n\n" + objectHelp +
			"--since takes a revision or a TIME. It shows the changes from that revision on, or\n" +
			"after that time.\n\n" + timeHelp,
		Flags: historyFlags(
			&cli.BoolFlag{Name: "prefix", Usage: "show changes of all keys that begin with KEY"},
			namespaceFlag(),
			&cli.Int64Flag{Name: "limit", Usage: "how many of the newest changes to show; 0 for all", Value: 20},
			&cli.StringFlag{Name: "since", Usage: "only changes from this revision on, or after this TIME"},
			&cli.BoolFlag{Name: "values", Usage: "also print values; for protobuf objects, only the changed lines"},
			printer.OutputFlag()),
	}), 1, 1, runHistory)
}

func runHistory(c *cli.Context, h *historyClient, args []string) error {
	limit, prefix := int(c.Int64("limit")), c.Bool("prefix")
	if limit < 0 || limit > keyhistory.MaxChanges {
		return cmdline.InvalidValue("limit", strconv.Itoa(limit), fmt.Sprintf("a number up to %d, or 0 for all", keyhistory.MaxChanges))
	}
	key := args[0]
	if key == "" && !prefix {
		return errors.New("KEY is empty; give a key, or --prefix for all keys")
	}
	name, err := parseObjectName(c, key)
	if err != nil {
		return err
	}

	h.needsNoMember = true
	search := &changeSearch{keys: prefixRange(key), limit: limit}
	search.toCreation = !prefix && !c.IsSet("limit") && !c.IsSet("since")
	if since := c.String("since"); since != "" {
		point, err := parseHistoryPoint(since, time.Now())
		if err != nil {
			return fmt.Errorf("--since: %w", err)
		}
		if search.from, err = h.firstRevisionAfter(c.Context, point); err != nil {
			return err
		}
	}
	if !prefix {
		var doubt error
		if key, doubt, err = h.keyOf(c.Context, name); err != nil {
			return err
		}
		if doubt != nil {
			h.note("this is the history of %s; the backup could not be searched for a plain key %s",
				printer.Printable(key), printer.Printable(name.text))
		}
		search.keys = keyRange{key: key}
	}

	out := bufio.NewWriter(c.App.Writer)
	p := &changePrinter{w: out, json: json.NewEncoder(out), asJSON: c.String("output") == "json", showValues: c.Bool("values"), showKeys: prefix}
	if !prefix {
		p.readBefore = func(change *keyhistory.Change) *kubeobject.Object { return h.objectBefore(c.Context, change) }
	}
	err = search.run(c.Context, h, p.print)
	if err := cmp.Or(err, out.Flush()); err != nil {
		return err
	}
	return p.explainOmitted(h, search, printer.Printable(key), c.String("since"))
}

// firstRevisionAfter returns the first revision to show for --since: the given one, or the first one after a
// time. It returns 0, for the whole history, if the time is older than that.
func (h *historyClient) firstRevisionAfter(ctx context.Context, point historyPoint) (int64, error) {
	if point.rev > 0 {
		return point.rev, nil
	}
	if !h.onlyBackup() || point.at.IsZero() {
		f, err := h.findRevision(ctx, point)
		if err != nil {
			return 0, err
		}
		if f.Found != nil {
			return f.Found.Revision + 1, nil
		}
	}
	b, err := h.openBackup(ctx)
	if err != nil {
		return 0, nil // the search for changes meets the error again, and reports it
	}
	if m, err := b.find(ctx, point); err == nil {
		return m.Revision + 1, nil
	}
	from := int64(0)
	for _, r := range b.Summary().Ranges {
		if r.ToTime.Before(point.at) { // the time is in what the backup lacks after this range
			from = r.To + 1
		}
	}
	return from, nil
}

// objectBefore returns the object that a change has replaced. It returns nil if the member cannot provide it: the
// writer is then found by the time of its entry, or is unknown.
func (h *historyClient) objectBefore(ctx context.Context, c *keyhistory.Change) *kubeobject.Object {
	if c.Before < 0 { // compacted, or a change from the backup
		return nil
	}
	resp, err := h.readRange(ctx, string(c.Key), clientv3.WithRev(c.Revision-1))
	if err != nil {
		return nil
	}
	return kubeobject.Read(firstOrNil(resp.Kvs).GetValue())
}

// changePrinter prints changes as rows, or as JSON.
type changePrinter struct {
	w                    io.Writer
	json                 *json.Encoder
	asJSON               bool
	showValues, showKeys bool
	// readBefore returns the object before the first change. It may be nil.
	readBefore func(*keyhistory.Change) *kubeobject.Object

	count           int
	beginsCompacted bool // whether older changes of the first key are compacted
	last            map[string]lastVersion
	lastBytes       int // estimates the memory of last
}

// lastVersion is what the next change of a key is compared with.
type lastVersion struct {
	version, size int64
	object        *kubeobject.Object
	text          string // of objectText, if it was printed
}

// maxLastBytes bounds changePrinter.last. Beyond it, changes are printed as if the version before were compacted.
const maxLastBytes = 8 << 20

func (v lastVersion) bytes(key string) int { return 500 + len(key) + len(v.text) }

// remember returns the version of a key before a change, and the one after it. Each is zero if it is not known.
func (p *changePrinter) remember(c *keyhistory.Change) (before, after lastVersion) {
	key := string(c.Key)
	before, isKnown := p.last[key]
	if isKnown {
		delete(p.last, key)
		p.lastBytes -= before.bytes(key)
	}
	if c.Version == 0 {
		return before, after
	}
	if before.version != c.Version-1 {
		before = lastVersion{}
	}
	after = lastVersion{version: c.Version, size: c.Size, object: kubeobject.Read(c.Value)}
	if p.showValues && !p.asJSON && !isPlainText(c.Key, c.Value) {
		after.text, _ = objectText(c.Key, c.Value)
	}
	if p.last == nil || p.lastBytes > maxLastBytes {
		p.last, p.lastBytes = map[string]lastVersion{}, 0
	}
	p.last[key] = after
	p.lastBytes += after.bytes(key)
	return before, after
}

// changeJSON is one line of limpet history --output json.
type changeJSON struct {
	Revision    int64      `json:"revision"`
	Time        string     `json:"time,omitempty"`
	TimeMs      int64      `json:"time_ms,omitempty"`
	Kind        string     `json:"kind"` // create, put or delete
	Key         *string    `json:"key,omitempty"`
	KeyBase64   []byte     `json:"key_base64,omitempty"`
	Create      int64      `json:"create_revision,omitempty"`
	Version     int64      `json:"version"`
	Lease       int64      `json:"lease,omitempty"`
	Size        int64      `json:"size_bytes"`
	SizeBefore  *int64     `json:"size_before_bytes,omitempty"`
	Kubernetes  *writeJSON `json:"kubernetes,omitempty"`
	Value       *string    `json:"value,omitempty"`
	ValueBase64 []byte     `json:"value_base64,omitempty"`
}

// writeJSON says who wrote an object of Kubernetes.
type writeJSON struct {
	APIVersion  string `json:"api_version,omitempty"`
	Kind        string `json:"kind,omitempty"`
	Manager     string `json:"manager,omitempty"`
	Operation   string `json:"operation,omitempty"`
	Subresource string `json:"subresource,omitempty"`
	Time        string `json:"time,omitempty"`
	Encrypted   string `json:"encrypted,omitempty"`
}

func changeKind(c *keyhistory.Change) string {
	switch c.Version {
	case 0:
		return "delete"
	case 1:
		return "create"
	}
	return "put"
}

func (p *changePrinter) print(c *keyhistory.Change) error {
	p.count++
	if p.count == 1 {
		p.beginsCompacted = c.Version != 1
	}
	before, after := p.remember(c)
	if c.Before < 0 && before.version > 0 {
		c.Before = before.size
	}
	object := after.object
	write := kubeobject.Write{Before: before.object, After: object, IsCreation: c.Version == 1, UnixMilli: c.Time}
	if p.count == 1 && p.readBefore != nil && object.HasEntries() && !write.IsCreation {
		write.Before = p.readBefore(c)
	}
	writer := write.Writer()
	if p.asJSON {
		return p.json.Encode(p.changeJSON(c, object, writer))
	}
	if p.count == 1 {
		if err := p.printRow("REVISION", "TIME", "KIND", "VERSION", "SIZE", "CHANGE", "LEASE", "WRITTEN BY", "KEY"); err != nil {
			return err
		}
	}
	version, lease := strconv.FormatInt(c.Version, 10), "-"
	if c.Version == 0 {
		version = "-"
	}
	if c.Lease != 0 {
		lease = fmt.Sprintf("%016x", c.Lease) // as etcdctl has it
	}
	err := p.printRow(strconv.FormatInt(c.Revision, 10), timeText(c.Time), changeKind(c), version, strconv.FormatInt(c.Size, 10), sizeChangeText(c), lease, writerText(object, writer), printer.OneLine(c.Key))
	switch {
	case err != nil, !p.showValues, c.Version == 0:
		return err
	case after.text == "":
		return p.printValue(c.Value)
	case before.text == "":
		return printLines(p.w, "      ", after.text)
	}
	return printChangedLines(p.w, before.text, after.text)
}

// printRow prints columns of fixed widths, so that each row can be printed before the next one has arrived.
func (p *changePrinter) printRow(rev, at, kind, version, size, change, lease, by, key string) error {
	line := fmt.Sprintf("%-10s  %-30s  %-6s  %7s  %8s  %8s  %-16s  ", rev, at, kind, version, size, change, lease)
	if p.showKeys {
		line += fmt.Sprintf("%-34s  %s", by, key)
	} else {
		line += by
	}
	_, err := fmt.Fprintln(p.w, strings.TrimRight(line, " "))
	return err
}

// printValue prints a value, indented below its row.
func (p *changePrinter) printValue(value []byte) error {
	text := printer.OneLine(value)
	if shell.IsText(value) {
		indenter := strings.NewReplacer("\n", "\n    ", "\r", `\r`)
		text = shell.Escape(indenter.Replace(strings.TrimRight(string(value), "\n")))
	}
	_, err := fmt.Fprintf(p.w, "    %s\n", text)
	return err
}

func sizeChangeText(c *keyhistory.Change) string {
	switch {
	case c.Before >= 0:
		return fmt.Sprintf("%+d", c.Size-c.Before)
	case c.Version == 1:
		return fmt.Sprintf("%+d", c.Size)
	}
	return "?" // what it was before is compacted
}

func writerText(o *kubeobject.Object, w kubeobject.Entry) string {
	switch {
	case o == nil:
		return "-"
	case o.Encrypted != "":
		return "encrypted by " + printer.Printable(o.Encrypted)
	case w.Manager == "":
		return "-"
	}
	text := printer.Printable(w.Manager) + " " + printer.Printable(w.Operation)
	if w.Subresource != "" {
		text += " " + printer.Printable(w.Subresource)
	}
	return text
}

func (p *changePrinter) changeJSON(c *keyhistory.Change, o *kubeobject.Object, w kubeobject.Entry) changeJSON {
	key := printer.NewJSONBytes(c.Key)
	out := changeJSON{
		Revision: c.Revision, Time: timeJSON(c.Time), TimeMs: c.Time, Kind: changeKind(c), Key: key.Text, KeyBase64: key.Base64,
		Create: c.Create, Version: c.Version, Lease: c.Lease, Size: c.Size,
	}
	if c.Before >= 0 {
		out.SizeBefore = &c.Before
	}
	if o != nil {
		out.Kubernetes = &writeJSON{o.APIVersion, o.Kind, w.Manager, w.Operation, w.Subresource, "", o.Encrypted}
		if !w.Time.IsZero() {
			out.Kubernetes.Time = w.Time.Format(time.RFC3339)
		}
	}
	if p.showValues && c.Version != 0 {
		value := printer.NewJSONBytes(c.Value)
		out.Value, out.ValueBase64 = value.Text, value.Base64
	}
	return out
}

// explainOmitted notes which changes are not shown, and why. It returns an error if there are none to show.
func (p *changePrinter) explainOmitted(h *historyClient, s *changeSearch, key, since string) error {
	for _, r := range s.missing {
		beginsWithCreation := p.count > 0 && !p.beginsCompacted && !p.showKeys
		if !isBeginning(r) || !beginsWithCreation && since == "" {
			h.note("%s", h.backup.missingText(r))
		}
	}
	switch {
	case p.count == 0 && since != "":
		return withBackupError(fmt.Errorf("%s has not changed since %s", key, since), s.backupErr)
	case p.count == 0 && s.usedBackup:
		return fmt.Errorf("%s has not changed in the history that is kept", key)
	case p.count == 0 && s.head.Floor > 0:
		err := fmt.Errorf("%s has not changed since revision %d; older changes are compacted", key, s.head.Floor)
		return withBackupError(err, s.backupErr)
	case p.count == 0:
		return fmt.Errorf("%s has never existed", key)
	case s.backupErr != nil:
		h.note("changes before revision %d are compacted; %v", s.head.Floor, s.backupErr)
	case s.more:
		h.note("this shows only the last %s; --limit 0 shows all", plural.Count(s.limit, "change"))
	case p.beginsCompacted && !p.showKeys && since == "" && !s.usedBackup:
		h.note("changes before revision %d are compacted", s.head.Floor)
	}
	return nil
}
