package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"
	"time"

	"limpet/internal/kubeobject"
	"limpet/sqlstore"
)

// partBytes is how much of a value is on one page, and hexPartBytes the same in hex.
const (
	partBytes    = 64 << 10
	hexPartBytes = 8 << 10
)

// safeCharacters need no quotes in a shell, a header or the name of a file.
const safeCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"

// keyView is what the pages about one key share.
type keyView struct {
	viewOptions
	Route   string
	Key     string
	Ref     string
	Folders []crumb
	Rest    string
	Locked  string // why it cannot be changed here; empty if it can
	Newest  listRow
	Rev     int64            // the revision that was asked for; 0: the newest
	Shown   *sqlstore.Change // the version at Rev
}

func (q *request) keyView(route string) (v *keyView, err error) {
	v = &keyView{Route: route, viewOptions: viewOptions{Reveal: q.isPost(), Managed: q.text("managed") != ""}}
	if v.Key, err = q.readableKey(); err != nil {
		return nil, err
	}
	if v.Rev, err = q.number("rev"); err != nil {
		return nil, err
	}
	newest, err := q.version(v.Key, 0)
	if v.Shown = newest; err == nil && v.Rev != 0 {
		v.Shown, err = q.version(v.Key, v.Rev)
	}
	if err != nil || newest == nil || v.Shown == nil {
		return nil, cmp.Or(err, refuse(http.StatusNotFound, "The key %s does not exist, and is not in the history.",
			keyText(v.Key)))
	}
	if newest.Tombstone() && newest.ID.Rev() <= q.cfg.Store.Floor() {
		return nil, refuse(http.StatusGone, "This key was deleted, and a compaction has removed its values. "+
			"If you have a continuous backup, limpet revert can restore the key.")
	}
	v.Newest = rowOf(newest, 0)
	v.Folders, v.Rest = crumbsOf(v.Key)
	v.Ref, v.Locked = v.Newest.Ref, q.whyLocked(v.Key, newest.Value, v.Shown.Value)
	return v, nil
}

// RevertCommand returns the command that brings back the shown version of an object of Kubernetes, or the last one if
// that is a deletion. It is empty if there is nothing to bring back, or if the key would need quotes.
func (v *keyView) RevertCommand() string {
	rev := v.Shown.ID.Rev()
	switch {
	case !isKubernetesKey(v.Key) || strings.Trim(v.Key, safeCharacters+"/:") != "" || len(v.Key) > maxKeyBytes:
		return ""
	case v.Shown.Tombstone():
		return "sudo limpet revert " + v.Key // it finds out when the deletion began
	case rev == v.Newest.Revision:
		return ""
	}
	return fmt.Sprintf("sudo limpet revert %s --rev %d", v.Key, rev)
}

// previous returns the version of a key before c; nil if there is none, or if the history no longer has it.
func (q *request) previous(c *sqlstore.Change) (*sqlstore.Change, error) {
	before, err := q.version(c.Key, c.ID.Rev()-1)
	if sqlstore.IsCompacted(err) || before != nil && before.Tombstone() {
		return nil, nil
	}
	return before, err
}

// writerOf returns who has written the object in c; empty if that is unknown. object and before may be nil.
func writerOf(c *sqlstore.Change, object, before *kubeobject.Object) string {
	e := kubeobject.Write{Before: before, After: object, IsCreation: c.Version == 1, UnixMilli: c.Time}.Writer()
	if e.Subresource != "" {
		return keyText(e.Manager + " (" + e.Subresource + ")")
	}
	return keyText(e.Manager)
}

// valueView is the page with the value of a key.
type valueView struct {
	*keyView
	Value       *value
	Format      string
	Lines       []codeLine
	Part, Parts int64 // counted from 1
	Writer      string
	Lease       string
	Done        bool // the user has just made this version
}

// step is a link to another view of a value.
type step struct {
	Label, URL    string
	Current, Post bool
}

// Step returns such a link.
func (v *valueView) Step(label, url string) step {
	return step{label, url, label == v.Format, v.Reveal}
}

// PartLink returns the URL of the part that is so many parts from this one.
func (v *valueView) PartLink(by int64) string {
	return link("key", "key", v.Ref, "rev", v.Shown.ID.Rev(), "format", v.Format, "managed", v.Managed, "part", v.Part+by)
}

func (q *request) keyPage() (*page, error) {
	k, err := q.keyView("key")
	if err != nil {
		return nil, err
	}
	v := &valueView{keyView: k, Value: newValue(k.Key, k.Shown.Value, k.viewOptions), Done: q.text("done") == fmt.Sprint(k.Shown.ID.Rev())}
	if q.text("download") != "" && !v.Value.Masked {
		return v.download(q.text("download") == "manifest")
	}
	if v.Value.Object != nil {
		before, err := q.previous(k.Shown)
		if err != nil {
			return nil, err
		}
		v.Writer = writerOf(k.Shown, v.Value.Object, kubeobject.Read(cmp.Or(before, new(sqlstore.Change)).Value))
	}
	if v.Part, err = q.number("part"); err != nil {
		return nil, err
	}
	v.Format, v.Lease = v.Value.format(q.text("format")), q.leaseText(k.Shown.Lease)
	return &page{template: "key", Title: keyText(k.Key), Section: "keys", Data: v}, v.setLines()
}

// download returns the stored bytes, or a manifest that kubectl apply takes.
func (v *valueView) download(asManifest bool) (*page, error) {
	if !asManifest {
		return &page{download: []byte(v.Value.raw), fileName: "value.bin"}, nil
	}
	text, err := kubeobject.Manifest(v.Shown.Value)
	if err != nil {
		return nil, refuse(http.StatusUnprocessableEntity, "Cannot create a manifest: %v. Download the raw bytes.", err)
	}
	name := path.Base(v.Key)
	if len(name) > 200 || strings.Trim(name, safeCharacters) != "" {
		name = "object"
	}
	return &page{download: []byte(text), fileName: name + ".yaml"}, nil
}

func (v *valueView) setLines() error {
	text, err := v.Value.in(v.Format)
	size := partBytes
	if v.Format == formatHex {
		size = hexPartBytes
	}
	v.Parts = int64((len(text) + size - 1) / size)
	v.Part = max(min(v.Part, v.Parts), 1)
	start := int(v.Part-1) * size
	switch part := text[runeStart(text, start):runeStart(text, start+size)]; v.Format {
	case formatHex:
		v.Lines = []codeLine{{Rest: hexDump(text[start:min(start+size, len(text))], start)}}
	case formatText:
		v.Lines = []codeLine{{Rest: visibleText(part)}}
	default:
		v.Lines = markNames(visibleText(part))
	}
	return err
}

// codeLine is a line of a value. Name is set if it begins a field of JSON or YAML.
type codeLine struct{ Indent, Name, Rest string }

var fieldName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^([ -]*)("[^"\\]*"|[^\s"']+):\s`) })

func markNames(text string) (lines []codeLine) {
	for line := range strings.Lines(text) {
		if m := fieldName().FindStringSubmatch(line); m != nil {
			lines = append(lines, codeLine{m[1], m[2], line[len(m[1])+len(m[2]):]})
		} else {
			lines = append(lines, codeLine{Rest: line})
		}
	}
	return lines
}

// leaseText returns the time that a lease has left; empty for no lease.
func (q *request) leaseText(id int64) string {
	if id == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(q.http.Context(), leaderTimeout)
	defer cancel()
	switch resp, err := q.cfg.API.TimeToLiveAs(ctx, q.caller.User, id); {
	case err != nil:
		return "time left unknown: no leader answers"
	case resp.TTL < 0:
		return "ended"
	default:
		return fmt.Sprintf("%v left of %v", time.Duration(resp.TTL)*time.Second, time.Duration(resp.GrantedTTL)*time.Second)
	}
}

// leasePart answers console.js. As in the API, every user may ask for the time of a lease.
func (q *request) leasePart() (*page, error) {
	var id int64
	if _, err := fmt.Sscan(q.text("id"), &id); err != nil {
		return nil, refuse(http.StatusBadRequest, "This is not the ID of a lease.")
	}
	return &page{template: "lease", Data: q.leaseText(id)}, nil
}
