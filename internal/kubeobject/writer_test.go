package kubeobject

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// testEntry is an entry of managedFields. Second 0 means that it has no time.
type testEntry struct {
	manager, subresource string
	second               int64
}

// testObject is one version of a Deployment.
type testObject struct {
	replicas  uint64
	isDeleted bool
	entries   []testEntry
}

func (o *testObject) inProtobuf() []byte {
	var meta []byte
	if o.isDeleted {
		meta = field(9, number(1, 1))
	}
	for _, e := range o.entries {
		entry := message(field(1, []byte(e.manager)), field(8, []byte(e.subresource)))
		if e.second != 0 {
			entry = message(entry, field(4, number(1, uint64(e.second))))
		}
		meta = message(meta, field(17, entry))
	}
	object := message(field(1, meta), field(2, number(1, o.replicas)))
	return message([]byte("k8s\x00"), field(1, field(2, []byte("Deployment"))), field(2, object))
}

func (o *testObject) inJSON() []byte {
	var entries []string
	for _, e := range o.entries {
		entry := fmt.Sprintf(`{"manager":%q,"subresource":%q`, e.manager, e.subresource)
		if e.second != 0 {
			entry += fmt.Sprintf(`,"time":%q`, time.Unix(e.second, 0).Format(time.RFC3339))
		}
		entries = append(entries, entry+"}")
	}
	deleted := "null"
	if o.isDeleted {
		deleted = `"1970-01-01T00:00:01Z"`
	}
	const format = `{"apiVersion":"v1","kind":"Deployment","spec":{"replicas":%d},` +
		`"metadata":{"deletionTimestamp":%s,"managedFields":[%s]}}`
	return fmt.Appendf(nil, format, o.replicas, deleted, strings.Join(entries, ","))
}

func TestWriter(t *testing.T) {
	const now = 1000
	old, helm, edit := testEntry{"old", "", 1}, testEntry{"helm", "", now - 10}, testEntry{"edit", "", now}
	scale, status := testEntry{"kubectl", "scale", 0}, testEntry{"kubelet", "status", now}
	with := func(entries ...testEntry) *testObject { return &testObject{entries: entries} }
	scaled := func(entries ...testEntry) *testObject { return &testObject{replicas: 3, entries: entries} }
	deleted := func(entries ...testEntry) *testObject { return &testObject{isDeleted: true, entries: entries} }

	for name, c := range map[string]struct {
		before, after *testObject
		isCreation    bool
		want, guess   string
	}{
		"creation":               {nil, with(helm), true, "helm", "helm"},
		"copy":                   {nil, with(old), true, "", ""},
		"undelete":               {nil, with(old, edit), true, "", ""},
		"new entry":              {with(helm), with(edit, helm), false, "edit", "edit"},
		"renewed entry":          {with(testEntry{"edit", "", 1}), with(edit), false, "edit", "edit"},
		"status":                 {with(edit), with(edit, status), false, "kubelet", "kubelet"},
		"two new entries":        {with(old), with(helm, edit), false, "", ""},
		"revert":                 {with(edit), with(old), false, "", ""},
		"removed field":          {with(helm), with(helm), false, "", ""},
		"within a second":        {with(edit), with(edit), false, "", "edit"},
		"first scale":            {with(helm), scaled(helm, scale), false, "kubectl", "kubectl"},
		"second scale":           {scaled(helm, scale), with(helm, scale), false, "kubectl", "kubectl"},
		"edit after a scale":     {scaled(scale), scaled(scale, edit), false, "edit", "edit"},
		"deletion":               {with(edit), deleted(edit), false, "", ""},
		"during a deletion":      {deleted(helm), deleted(helm, status), false, "kubelet", "kubelet"},
		"compacted":              {nil, with(old, helm, edit), false, "edit", "edit"},
		"compacted, none is new": {nil, with(helm), false, "", ""},
		"compacted, or a scale":  {nil, scaled(edit, scale), false, "", ""},
		"compacted, a deletion":  {nil, deleted(edit), false, "", ""},
		"no entries":             {with(), with(), false, "", ""},
	} {
		for _, encode := range []func(*testObject) []byte{(*testObject).inProtobuf, (*testObject).inJSON} {
			w := Write{After: Read(encode(c.after)), IsCreation: c.isCreation, UnixMilli: now*1000 + 500}
			if c.before != nil {
				w.Before = Read(encode(c.before))
			}
			if got, guess := w.Writer().Manager, w.LikelyManager(); got != c.want || guess != c.guess {
				t.Errorf("%s, %.3q: got %q and %q, want %q and %q", name, encode(c.after), got, guess, c.want, c.guess)
			}
		}
	}
}
