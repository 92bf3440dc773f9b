package console

import (
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"limpet/sqlstore"
)

const (
	// pageRows is the number of keys, folders or changes on a page. console.js has the same number.
	pageRows = 100
	// pageSizeReads is about how many sizes of values are read for the folders of a page. A folder may use half of
	// those that are left, and at least minSizeReads. If it has more keys, its bytes are estimated.
	pageSizeReads, minSizeReads = 10000, 64
)

// crumb is one step of the way to a key or a folder.
type crumb struct{ Name, Prefix string }

// crumbsOf returns the folders above a key, and the rest of it. A slash at the start belongs to the first folder.
func crumbsOf(key string) (folders []crumb, rest string) {
	start := 0
	for i := 1; i < min(len(key), maxKeyBytes); i++ {
		if key[i] == '/' {
			folders, start = append(folders, crumb{key[start : i+1], escapeKey(key[:i+1])}), i+1
		}
	}
	return folders, key[start:]
}

// prefixView is what the pages about a prefix share.
type prefixView struct {
	Route   string
	Prefix  string // as a parameter
	Find    string // as a parameter: what the keys must contain
	Folders []crumb
	Rest    string // of the prefix, after its last slash
	Partial bool   // the user may not read all keys with the prefix
	MayAdd  bool
	Rows    []listRow
	From    string // the first key of this page, as a parameter; empty on the first page
	Next    string // that of the next page; empty on the last one

	span      sqlstore.Span  // the keys from From on
	base      int            // bytes that the names in Rows leave out
	match     sqlstore.Match // nil without Find
	sizeReads int            // made for the folders so far
}

// Link returns the URL of a view of the same keys.
func (v *prefixView) Link(route string, pairs ...any) string {
	return link(route, append(pairs, "prefix", v.Prefix, "find", v.Find)...)
}

// containing returns a Match for the keys that contain text, in any spelling that searchForm makes equal. It is nil if
// text is empty.
func containing(text string) sqlstore.Match {
	switch {
	case text == "":
		return nil
	case !utf8.ValidString(text): // ToLower would make all invalid bytes the same
		return func(key string) bool { return strings.Contains(key, text) }
	}
	text = searchForm(text)
	return func(key string) bool { return strings.Contains(searchForm(key), text) }
}

// searchForm returns text in lower case and in Unicode's decomposed form. Keyboards send é as one character, but file
// names from macOS have an e and a combining accent.
func searchForm(text string) string { return strings.ToLower(norm.NFD.String(text)) }

// listRow is a key, one of its changes, or a folder.
type listRow struct {
	Name, Ref string
	Keys      int64       // in a folder; 0 for a key
	ID        sqlstore.ID // of the change
	Revision  int64
	Time      int64
	Size      int64  // of the value, or of all in a folder; negative if it is unknown
	Estimated bool   // Size is an estimate
	Action    string // created, changed or deleted
	Leased    bool
	Writer    string
}

// rowOf returns the row of a change. Its name leaves out the first base bytes of the key.
func rowOf(c *sqlstore.Change, base int) listRow {
	if base == len(c.Key) { // the key is named like its folder
		base = 0
	}
	r := listRow{Name: keyText(c.Key[base:]), Ref: keyRef(&c.Row), Revision: c.ID.Rev(), Time: c.Time, Size: c.Size, Leased: c.Lease != 0, Action: "changed"}
	r.ID = c.ID
	switch c.Version {
	case 0:
		r.Action = "deleted"
	case 1:
		r.Action = "created"
	}
	return r
}

func (q *request) prefixView(route string) (*prefixView, error) {
	prefix := unescapeKey(q.text("prefix"))
	v := &prefixView{Route: route, Prefix: escapeKey(prefix), From: q.text("from"), span: prefixSpan(prefix)}
	find := unescapeKey(strings.TrimSpace(q.text("find")))
	v.Find, v.match = escapeKey(find), containing(find)
	v.Folders, v.Rest = crumbsOf(prefix)
	v.base = len(prefix) - len(v.Rest)

	readable := q.readable(v.span)
	if len(readable) == 0 {
		return nil, refuse(http.StatusForbidden, "%s may not read any key here. "+howToPermit, q.caller.User)
	}
	v.Partial = !q.mayReadAll(v.span)

	writable := q.rules.Writable(q.caller)
	hasWritableKey := func(part sqlstore.Span) bool { return len(intersect(part, writable)) > 0 }
	v.MayAdd = q.mayChange() && !isKubernetesKey(prefix) && slices.ContainsFunc(readable, hasWritableKey)

	from, err := q.key("from")
	v.span.Key = max(prefix, from)
	return v, err
}

func (q *request) mayReadAll(span sqlstore.Span) bool {
	parts := q.readable(span)
	return len(parts) == 1 && parts[0].End == span.End && parts[0].Key <= max(span.Key, "\x00") // the least key
}

// keysPage lists the keys with a prefix, and sums up those in folders below it. It skips from one folder to the next,
// so only counting depends on the number of keys. A search has no folders, and walks the key index once.
func (q *request) keysPage() (*page, error) {
	v, err := q.prefixView("keys")
	if err != nil {
		return nil, err
	}
	p := &page{template: "keys", Title: "Keys", Section: "keys", Data: v}
	view := q.cfg.Store.View()
	for rest := v.span; ; {
		first, err := q.firstKey(view, rest, v.match)
		if err != nil || first == nil {
			return p, err
		}
		if len(v.Rows) == pageRows {
			v.Next = keyRef(first)
			return p, nil
		}
		if folder := folderOf(first.Key, max(v.base+len(v.Rest), 1)); folder != "" && v.match == nil {
			rest.Key, err = prefixSpan(folder).End, q.addFolder(v, view, folder)
		} else {
			rest.Key, err = first.Key+"\x00", v.addKey(view, first.Key)
		}
		if err != nil {
			return nil, err
		}
	}
}

// folderOf returns key up to its first slash at or after offset from; empty if there is none.
func folderOf(key string, from int) string {
	if i := strings.IndexByte(key[from:], '/'); i >= 0 && from+i < maxKeyBytes {
		return key[:from+i+1]
	}
	return ""
}

// firstKey returns the first key in span that match selects and the user may read; nil if there is none.
func (q *request) firstKey(view sqlstore.View, span sqlstore.Span, match sqlstore.Match) (*sqlstore.Row, error) {
	for _, part := range q.readable(span) {
		if first, err := view.First(part, match); first != nil || err != nil {
			return first, err
		}
	}
	return nil, nil
}

func (q *request) addFolder(v *prefixView, view sqlstore.View, folder string) error {
	u, err := view.Usage(q.readable(prefixSpan(folder)), max((pageSizeReads-v.sizeReads)/2, minSizeReads))
	v.sizeReads += u.Read
	v.Rows = append(v.Rows, listRow{
		Name: keyText(folder[v.base:]), Ref: escapeKey(folder),
		Keys: u.Keys, Size: u.Bytes, Estimated: int64(u.Read) < u.Keys,
	})
	return err
}

func (v *prefixView) addKey(view sqlstore.View, key string) error {
	c, err := oneChange(view, sqlstore.ChangesOptions{Span: sqlstore.Span{Key: key, Single: true}})
	if c != nil {
		v.Rows = append(v.Rows, rowOf(c, v.base))
	}
	return err
}

// deletedPage lists the keys with a prefix that can be restored.
func (q *request) deletedPage() (*page, error) {
	v, err := q.prefixView("deleted")
	if err != nil {
		return nil, err
	}
	for _, part := range q.readable(v.span) {
		for _, key := range q.cfg.Store.DeletedOf(v.match, part, pageRows+1-len(v.Rows)) {
			if err := v.addKey(q.cfg.Store.View(), key); err != nil {
				return nil, err
			}
		}
	}
	if len(v.Rows) > pageRows {
		v.Rows, v.Next = v.Rows[:pageRows], v.Rows[pageRows].Ref
	}
	return &page{template: "keys", Title: "Deleted keys", Section: "keys", Data: v}, nil
}
