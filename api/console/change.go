package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"limpet/internal/kubeobject"
	"limpet/internal/shell"
	"limpet/sqlstore"
)

// maxEditBytes bounds a value that is edited.
const maxEditBytes = 64 << 10

// The ways in which a value is written in a form. Browsers send all line ends as CRLF, so the form must say which ones
// are meant.
const (
	encodingLF   = "lf"
	encodingCRLF = "crlf"
	encodingHex  = "hex"
)

var errChanged = refuse(http.StatusConflict,
	"Somebody has changed this key in the meantime, so nothing was written. Reload it.")

// whyLocked returns why the user cannot change a key here; empty if the user can. values are those that it has or
// would get.
func (q *request) whyLocked(key string, values ...[]byte) string {
	isObject := func(value []byte) bool { return kubeobject.IsStoredAt(key, value) }
	switch {
	case isKubernetesKey(key) || slices.ContainsFunc(values, isObject):
		return "Kubernetes objects are read-only here. Change them with kubectl."
	case slices.ContainsFunc(values, func(v []byte) bool { return kubeobject.IsSecret(key, v) }):
		return "Secrets are read-only here."
	case !q.mayChange() && q.ownPort:
		return "The console is read-only, since this port has no TLS. " +
			"Set --ui-address without http://, or start limpet with --ui-writable."
	case !q.mayChange():
		return "The console is read-only, since other machines can reach it without a login. Enable authentication, " +
			"or start limpet with --ui-writable."
	case q.rules.Write(q.caller, []byte(key), nil) != nil:
		return q.caller.User + " may read this key, but not change it."
	}
	return ""
}

// change is a form that changes a key. It is carried out only after a question, and only if the key is still as the
// question has shown it.
type change struct {
	Route      string
	Key        string // as a parameter
	Name       string
	Base       int64 // revision of the current value; 0: the key does not exist
	EditedBase int64 // the same when the user began to edit
	Seen       int64 // revision of the key's newest change, which may be a deletion; 0: there is none
	Rev        int64 // the revision to restore
	Text       string
	Encoding   string
	Error      string

	Question, Answer string
	Remarks          []string
	Diff             *difference

	current *sqlstore.Change // never nil; a deletion if the key does not exist
}

// newChange returns an error unless the user may change the key of the request.
func (q *request) newChange(route string) (*change, error) {
	key, err := q.readableKey()
	if err != nil {
		return nil, err
	}
	current, err := q.version(key, 0)
	if err != nil {
		return nil, err
	}
	c := &change{Route: route, Key: q.text("key"), Name: keyText(key), current: cmp.Or(current, &sqlstore.Change{Row: sqlstore.Row{Key: key}})}
	c.Seen = c.current.ID.Rev()
	if !c.current.Tombstone() {
		c.Base = c.Seen
	}
	return c, q.checkUnlocked(key, c.current.Value)
}

func (q *request) checkUnlocked(key string, value []byte) error {
	if why := q.whyLocked(key, value); why != "" {
		return refuse(http.StatusForbidden, "%s", why)
	}
	return nil
}

// put returns the operation that gives the key a value. An existing key keeps its lease.
func (c *change) put(value []byte) *pb.RequestOp {
	if c.current.Lease != 0 {
		c.Remarks = append(c.Remarks, "The key keeps its lease.")
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(c.current.Key), Value: value, IgnoreLease: c.current.Lease != 0}}}
}

// askOrApply executes op if the request answers the question about the current value. Otherwise it asks.
func (q *request) askOrApply(c *change, op *pb.RequestOp) (_ *page, err error) {
	key, value := c.current.Key, op.GetRequestPut().GetValue()
	if err := q.checkUnlocked(key, value); err != nil {
		return nil, err
	}
	if done, err := q.alreadyDone(c, op); done != nil || err != nil {
		return done, err
	}

	p := &page{template: "confirm", Title: c.Question, Section: "keys", Data: c}
	switch base := q.http.PostForm.Get("base"); {
	case q.isPost() && base != fmt.Sprint(c.Base):
		p.status, c.Error = http.StatusConflict, "Somebody has changed this key in the meantime, so nothing was written. Below are the differences from its current value."
		if c.Base == 0 {
			c.Error = "This key was deleted in the meantime, or its lease has expired. If you continue, " +
				"it is created again, without a lease."
		} else if base == "0" {
			c.Error = "This key exists already. Below are the differences from its current value."
		}
	case q.http.PostForm.Get("step") == "apply":
		return q.apply(c, op)
	}
	c.Diff, err = compare(key, c.current.Value, value, viewOptions{})
	return p, err
}

// alreadyDone returns the page that confirms op, if the request repeats an answer that was carried out; else nil.
//
// A double click sends a form twice, and the browser shows only the second response. The history tells whether the
// first request has succeeded: then op is the first change of the key after the one that the question has shown.
func (q *request) alreadyDone(c *change, op *pb.RequestOp) (*page, error) {
	if q.http.PostForm.Get("step") != "apply" || !q.http.PostForm.Has("seen") {
		return nil, nil
	}
	seen, err := q.number("seen")
	if err != nil {
		return nil, err
	}

	key := sqlstore.Span{Key: c.current.Key, Single: true}
	options := sqlstore.ChangesOptions{Span: key, From: seen + 1, Oldest: true, Values: true}
	next, err := oneChange(q.cfg.Store.View(), options)
	if err != nil || next == nil {
		return nil, err
	}

	put := op.GetRequestPut()
	if next.Tombstone() != (put == nil) || !bytes.Equal(next.Value, put.GetValue()) {
		return nil, nil
	}
	if next.ID < c.current.ID { // the key has changed again
		if put == nil {
			return nil, nil // all deletions look alike, so this one may be that of somebody else
		}
		return redirect("key", "key", c.Key, "done", next.ID.Rev(), "rev", next.ID.Rev()), nil
	}
	return redirect("key", "key", c.Key, "done", next.ID.Rev()), nil
}

func (q *request) apply(c *change, op *pb.RequestOp) (*page, error) {
	if q.cfg.Node.Leader() == 0 {
		return nil, refuse(http.StatusServiceUnavailable, "The cluster has no leader, so nothing was changed.")
	}
	unchanged := &pb.Compare{Key: []byte(c.current.Key), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: c.Base}}
	txn := &pb.TxnRequest{Compare: []*pb.Compare{unchanged}, Success: []*pb.RequestOp{op}}

	// A second click cancels this request. The change may be made all the same, and must then be logged.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(q.http.Context()), q.cfg.API.RequestTimeout())
	defer cancel()
	resp, err := q.cfg.API.TxnAs(ctx, q.caller.User, txn)
	switch s := status.Convert(err); s.Code() {
	case codes.OK:
	case codes.InvalidArgument, codes.PermissionDenied, codes.ResourceExhausted, codes.FailedPrecondition, codes.DataLoss:
		return nil, refuse(http.StatusConflict, "Nothing was changed: %s.", s.Message())
	default:
		return nil, refuse(http.StatusServiceUnavailable, "The change may or may not have been made (%s). See the history of the key.", s.Message())
	}
	if !resp.Succeeded {
		if done, err := q.alreadyDone(c, op); done != nil || err != nil {
			return done, err
		}
		return nil, errChanged
	}
	q.cfg.Logger.Info("a key was changed in the console", "action", c.Route, "rev", resp.Header.Revision, "user", q.caller.User, "remote", q.http.RemoteAddr)
	return redirect("key", "key", c.Key, "done", resp.Header.Revision), nil
}

func (q *request) delete() (*page, error) {
	c, err := q.newChange("delete")
	if err != nil {
		return nil, err
	}
	deletion := &pb.DeleteRangeRequest{Key: []byte(c.current.Key)}
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: deletion}}

	if c.Base == 0 {
		if done, err := q.alreadyDone(c, op); done != nil || err != nil {
			return done, err
		}
		return nil, refuse(http.StatusNotFound, "This key does not exist, or was deleted already.")
	}

	c.Question, c.Answer, c.Remarks = "Delete this key?", "Delete", []string{"You can undelete it until the next compaction."}
	return q.askOrApply(c, op)
}

// restore gives a key the value that it had at a revision or, if it was deleted then, just before.
func (q *request) restore() (*page, error) {
	c, err := q.newChange("restore")
	if err != nil {
		return nil, err
	}
	if c.Rev, err = q.number("rev"); err != nil {
		return nil, err
	}
	old, err := q.version(c.current.Key, c.Rev)
	if old != nil && old.Tombstone() {
		old, err = q.previous(old)
	}
	if err != nil || old == nil {
		return nil, cmp.Or(err, refuse(http.StatusGone, "The history has no value of this key that could be restored."))
	}
	c.Rev = old.ID.Rev()
	c.Question, c.Answer = fmt.Sprintf("Restore the value of revision %d?", c.Rev), "Restore"
	if old.Lease != 0 && c.current.Lease == 0 {
		c.Remarks = []string{"Its lease is not restored, so the key stays until it is deleted."}
	}
	return q.askOrApply(c, c.put(old.Value))
}

// edit serves the form for a value, and its question. If anything fails, the form comes back with the user's text.
func (q *request) edit() (*page, error) {
	if !q.isPost() {
		return q.editForm()
	}
	form := &change{Key: q.text("key"), Text: q.text("value"), Encoding: q.text("encoding")}
	// A wrong number counts as a conflict.
	if form.Base, _ = q.number("base"); q.text("edited") != "" {
		form.Base, _ = q.number("edited")
	}
	again := editPage(form)
	if q.text("step") == "back" {
		return again, nil
	}
	p, err := q.save(form)
	if r := new(refusal); errors.As(err, &r) {
		again.status, form.Error = r.status, r.text
		return again, nil
	}
	return p, err
}

func editPage(form *change) *page {
	p := &page{template: "edit", Title: "Edit key", Section: "keys", Data: form}
	if form.Base == 0 {
		p.Title = "New key"
	}
	return p
}

func (q *request) editForm() (*page, error) {
	if q.text("key") == "" && q.mayChange() {
		return editPage(&change{Key: q.text("prefix"), Encoding: encodingLF}), nil
	}
	c, err := q.newChange("edit")
	if err != nil {
		return nil, err
	}
	if err := checkEditSize(c.current.Value); err != nil {
		return nil, err
	}

	// The base is in the URL, since a browser that goes back loads the form again, and puts the old text into it.
	if q.text("base") == "" {
		return redirect("edit", "key", c.Key, "base", fmt.Sprint(c.Base)), nil
	}
	c.Text, c.Encoding = encodeForForm(c.current.Value)
	c.Base, err = q.number("base")
	return editPage(c), err
}

// checkEditSize returns an error if a value is too large for the edit form.
func checkEditSize(value []byte) error {
	if len(value) <= maxEditBytes {
		return nil
	}
	return refuse(http.StatusRequestEntityTooLarge, "The console edits values up to %s. "+
		"Use etcdctl put for larger values.", sizeText(maxEditBytes))
}

// WhyNoEdit returns why the shown value is too large to edit; empty if it is not.
func (v *keyView) WhyNoEdit() string {
	if err := checkEditSize(v.Shown.Value); err != nil {
		return err.Error()
	}
	return ""
}

func (q *request) save(form *change) (*page, error) {
	c, err := q.newChange("edit")
	if err != nil {
		return nil, err
	}
	value, err := decodeFromForm(form.Text, form.Encoding)
	if err != nil {
		return nil, err
	}
	if err := checkEditSize(value); err != nil {
		return nil, err
	}

	c.EditedBase = form.Base
	c.Text, c.Encoding, c.Question, c.Answer = form.Text, form.Encoding, "Save this change?", "Save"
	if bytes.ContainsAny(c.current.Value, "{[") && json.Valid(c.current.Value) && !json.Valid(value) {
		c.Error = "The current value is valid JSON, and the new one is not."
	}
	if c.Base == 0 {
		c.Question, c.Answer = "Create this key?", "Create"
	}
	return q.askOrApply(c, c.put(value))
}

// encodeForForm returns a value in an encoding in which a browser sends back exactly that value.
func encodeForForm(value []byte) (text, encoding string) {
	switch text = string(value); {
	case shell.IsText(value) && !strings.Contains(text, "\r"):
		return text, encodingLF
	case shell.IsText(value) && !strings.ContainsAny(strings.ReplaceAll(text, "\r\n", ""), "\r\n"):
		return text, encodingCRLF
	}
	var b strings.Builder
	for line := range slices.Chunk(value, 16) {
		fmt.Fprintf(&b, "% x\n", line)
	}
	return b.String(), encodingHex
}

func decodeFromForm(text, encoding string) ([]byte, error) {
	if encoding == encodingHex {
		value, err := hex.DecodeString(strings.Join(strings.Fields(text), ""))
		if err != nil {
			return nil, refuse(http.StatusBadRequest, "Write each byte as two hex digits. "+
				"Spaces and line breaks are ignored.")
		}
		return value, nil
	}
	if strings.Contains(text, "\x00") { // the page with the question could not carry it
		return nil, refuse(http.StatusBadRequest, "This text has a zero byte. Write the value as hex.")
	}
	if encoding == encodingCRLF {
		return []byte(text), nil
	}
	return []byte(strings.ReplaceAll(text, "\r\n", "\n")), nil
}
