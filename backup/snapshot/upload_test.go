package snapshot

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"limpet/backup/place"
	"limpet/test/testbed/sim"
)

// testStore is a bucket at a store that keeps uploaded objects. The test can change its answers. Nobody may
// list incomplete uploads there.
type testStore struct {
	*Bucket
	endpoint     string
	noConditions bool                     // it does not support conditions
	undeletable  bool                     // the access key may not delete objects
	before       func(name string)        // called before an object is stored; may be nil
	after        func(name string)        // called when an object was stored, before the response; may be nil
	onGet        http.HandlerFunc         // answers GET instead; may be nil
	onRequest    http.HandlerFunc         // answers everything instead; may be nil
	mu           sync.Mutex               // guards the following fields
	objects      map[string]*storedObject // by key, with all slashes
	conditions   int                      // number of uploads with a condition
}

type storedObject struct{ data, bytes string }

func newTestStore(t *testing.T) *testStore {
	t.Helper()
	s := &testStore{objects: map[string]*storedObject{}}
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.answer(w, r) }))
	t.Cleanup(srv.Close)
	s.endpoint = srv.URL
	s.Bucket = s.open(t, "", 30*time.Second)
	return s
}

// open opens the store's bucket with this --s3-folder and --s3-timeout.
func (s *testStore) open(t *testing.T, folder string, timeout time.Duration) *Bucket {
	t.Helper()
	b, err := OpenBucket(place.S3{
		Endpoint: s.endpoint, Bucket: "boards", Folder: folder, Region: "us-east-1",
		AccessKey: "a", SecretKey: "s", SkipVerify: true, Timeout: timeout,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// put stores an object, as another client would.
func (s *testStore) put(name, data string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[name] = &storedObject{data, fmt.Sprint(len(data))}
}

// dataOf returns the data of an object; empty if there is none.
func (s *testStore) dataOf(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.objects[name]; o != nil {
		return o.data
	}
	return ""
}

func (s *testStore) answer(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/boards/")
	switch {
	case s.onRequest != nil:
		s.onRequest(w, r)
	case r.URL.Query().Has("uploads"), s.undeletable && r.Method == http.MethodDelete:
		refuse(w, http.StatusForbidden, "AccessDenied")
	case r.Method == http.MethodPut:
		s.receive(w, r, name)
	case r.Method == http.MethodDelete:
		s.mu.Lock()
		delete(s.objects, name)
		s.mu.Unlock()
		w.WriteHeader(http.StatusNoContent)
	default:
		if r.Method == http.MethodGet && s.onGet != nil {
			s.onGet(w, r)
			return
		}
		if r.URL.Query().Has("list-type") {
			s.list(w, r.URL.Query().Get("prefix"))
			return
		}
		s.mu.Lock()
		o := s.objects[name]
		s.mu.Unlock()
		if o == nil {
			refuse(w, http.StatusNotFound, "NoSuchKey")
			return
		}
		w.Header().Set("Last-Modified", time.Unix(1700000000, 0).UTC().Format(http.TimeFormat))
		w.Header().Set("ETag", etagOf(o.data))
		w.Header().Set("Content-Length", fmt.Sprint(len(o.data)))
		w.Header().Set("X-Amz-Meta-"+place.SizeKey, o.bytes)
		_, _ = io.WriteString(w, o.data)
	}
}

// list answers with the objects directly below prefix, which S3 compares byte by byte.
func (s *testStore) list(w http.ResponseWriter, prefix string) {
	var below []object
	for _, key := range s.keys() {
		if name, ok := strings.CutPrefix(key, prefix); ok && !strings.Contains(name, "/") {
			below = append(below, object{Key: key, LastModified: time.Unix(1700000000, 0).UTC(), Size: len(s.dataOf(key))})
		}
	}
	writeList(w, below)
}

// keys returns the keys of all objects.
func (s *testStore) keys() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.objects))
}

func (s *testStore) receive(w http.ResponseWriter, r *http.Request, name string) {
	data, _ := io.ReadAll(r.Body)
	if s.before != nil {
		s.before(name)
	}
	condition := r.Header.Get("If-None-Match")
	s.mu.Lock()
	if condition != "" {
		s.conditions++
	}
	taken := s.objects[name] != nil
	s.mu.Unlock()
	switch {
	case condition != "" && s.noConditions:
		refuse(w, http.StatusNotImplemented, "NotImplemented")
		return
	case condition == "*" && taken:
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	}
	s.put(name, string(data))
	if s.after != nil {
		s.after(name)
	}
	w.Header().Set("ETag", etagOf(string(data)))
}

func etagOf(data string) string { return fmt.Sprintf(`"%x"`, md5.Sum([]byte(data))) }

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code></Error>")
}

// TestUploadRace checks that of two uploads under one name, neither replaces or removes the other.
func TestUploadRace(t *testing.T) {
	file := write(t, []byte("what is put"))
	const name, others = "s-m-1", "another's"

	s := newTestStore(t)
	s.before = func(string) { s.put(name, others) } // after Put has checked that the name is free
	if _, err := Upload(t.Context(), s, file, name, nil); err == nil ||
		!strings.Contains(err.Error(), "already has s-m-1") {
		t.Errorf("another comes first: %v", err)
	}
	if got := s.dataOf(name); got != others || s.conditions == 0 {
		t.Errorf("then the store has %q, and was asked %d times for the condition", got, s.conditions)
	}

	s = newTestStore(t)
	s.after = func(string) { s.put(name, others) }
	if _, err := Upload(t.Context(), s, file, name, nil); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "has been replaced") {
		t.Errorf("another comes last: %v", err)
	}
	if got := s.dataOf(name); got != others {
		t.Errorf("then the store has %q, want the other's", got)
	}

	s = newTestStore(t)
	s.noConditions = true
	if _, err := Upload(t.Context(), s, file, name, nil); err != nil || s.dataOf(name) != "what is put" || s.conditions == 0 {
		t.Errorf("a store without support for conditions: %v, it has %q", err, s.dataOf(name))
	}
}

// TestReadBackFails checks that an upload that cannot be read back is removed, and that the error says so if
// it cannot be removed.
func TestReadBackFails(t *testing.T) {
	file := write(t, []byte("what is put"))
	s := newTestStore(t)
	s.onGet = func(w http.ResponseWriter, _ *http.Request) { refuse(w, http.StatusForbidden, "AccessDenied") }
	if _, err := Upload(t.Context(), s, file, "s-m-1", nil); err == nil || !strings.Contains(err.Error(), "could not be read back") || strings.Contains(err.Error(), "could not be removed") {
		t.Errorf("the read-back fails: %v", err)
	}
	if got := s.dataOf("s-m-1"); got != "" {
		t.Errorf("%q is there still", got)
	}
	// The object is also removed if the caller's context ends.
	ctx, cancel := context.WithCancel(t.Context())
	s.onGet = func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
		panic(http.ErrAbortHandler) // a return would send status 200, which the client may still read
	}
	if _, err := Upload(ctx, s, file, "s-m-2", nil); !errors.Is(err, context.Canceled) || s.dataOf("s-m-2") != "" {
		t.Errorf("%v, and %q is there", err, s.dataOf("s-m-2"))
	}
	stays := &brokenPlace{Dir{sim.TempDir(t)}}
	if _, err := Upload(t.Context(), stays, file, "s-m-1", nil); err == nil || !strings.Contains(err.Error(), stays.File("s-m-1")+" could not be removed") {
		t.Errorf("neither read nor removed: %v", err)
	}
}

// brokenPlace accepts snapshots, but can neither read nor remove them.
type brokenPlace struct{ Dir }

func (s *brokenPlace) Fetch(context.Context, string, func(int64) error, io.Writer) error {
	return errors.New("the line is cut")
}

func (s *brokenPlace) Withdraw(context.Context, Snapshot) error { return errors.New("the line is cut") }

// TestStall checks that the error for a store that no longer answers names the flag with the timeout.
func TestStall(t *testing.T) {
	s := newTestStore(t)
	end := make(chan struct{})
	defer close(end)
	s.onGet = func(http.ResponseWriter, *http.Request) { <-end }
	s.Bucket = s.open(t, "", 100*time.Millisecond)
	s.put("s-m-1", "data")
	_, errList := s.List(t.Context())
	_, errFetch := FetchTo(t.Context(), s, "s-m-1", sim.TempDir(t), nil)
	for what, err := range map[string]error{"list": errList, "fetch": errFetch} {
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "--s3-timeout allows 100ms") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestUploadWhoseAnswerIsLost has a store that keeps the object, and refuses the client's next attempt.
func TestUploadWhoseAnswerIsLost(t *testing.T) {
	s := newTestStore(t)
	s.after = func(string) { panic(http.ErrAbortHandler) }

	stored, err := Upload(t.Context(), s, write(t, []byte("what is put")), "s-m-1", nil)
	if err != nil || s.dataOf("s-m-1") != "what is put" {
		t.Fatalf("got %v, and the store has %q", err, s.dataOf("s-m-1"))
	}
	if err := s.Withdraw(t.Context(), stored); err != nil {
		t.Errorf("the upload cannot be withdrawn: %v", err)
	}

	s.before = func(name string) { s.put(name, "WHAT IS PUT") }
	if _, err := Upload(t.Context(), s, write(t, []byte("what is put")), "s-m-2", nil); err == nil {
		t.Error("another object of the same size counts as the upload")
	}
}
