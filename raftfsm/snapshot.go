package raftfsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"limpet/internal/damage"
	"limpet/internal/point"
	"limpet/raftfsm/internal/raftlog"
	"limpet/sqlstore"
)

// virtualSnapshot is a snapshot that copies nothing. It is persisted when SQLite has synced its
// index.
type virtualSnapshot struct {
	store *sqlstore.Store
	index uint64
}

// Persist implements raft.FSMSnapshot.
func (v *virtualSnapshot) Persist(sink raft.SnapshotSink) error {
	return v.store.WaitDurable(context.Background(), v.index)
}

// Release implements raft.FSMSnapshot.
func (v *virtualSnapshot) Release() {}

// Files in the folder of the log, besides the segments.
const (
	manifestName = "manifest.json"
	// incomingName is the manifest of an image that was received completely. While it exists, the
	// image is replacing the database. If a crash interrupts that, the next start completes it.
	incomingName     = "incoming.json"
	imageName        = "image.db"
	partialImageName = "image.tmp" // an image that is being received
)

// manifest describes the only snapshot.
type manifest struct {
	raft.SnapshotMeta
	// Image is the index of the database if that came from another member, else 0. It may be above
	// the end of the log, whose entries up to there are still missing.
	Image uint64 `json:",omitempty"`
}

// newManifest returns the manifest of a snapshot at an entry, with the configuration that holds there.
func newManifest(index, term uint64, conf raft.Configuration) *manifest {
	return &manifest{SnapshotMeta: raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: fmt.Sprintf("%d-%d", term, index), Index: index, Term: term,
		Configuration: conf, ConfigurationIndex: index,
	}}
}

// beginLogAfter writes the first manifest of a new cluster, whose database has index.
func beginLogAfter(dir string, index, term uint64, members ...uint64) error {
	man := newManifest(index, term, configuration(members))
	man.Image = index
	return writeManifest(filepath.Join(dir, manifestName), man)
}

// configuration returns raft's configuration as of the snapshot.
func (m *manifest) configuration() raftlog.Configuration {
	at := raftlog.Position{Index: m.Index, Term: m.Term}
	return raftlog.Configuration{Position: at, Servers: m.Configuration.Servers}
}

// manifestStore is a raft.SnapshotStore. Its only snapshot is a manifest of a few hundred bytes;
// the data is the database itself. A reader of the snapshot gets the live database as a stream.
// This may be newer than the manifest says, which is harmless because applied entries are skipped
// (I6).
//
// A member that receives a snapshot writes the stream to a file, which then replaces its database:
//
//	image.tmp         the stream so far; removed after a crash
//	image.db          complete and synced
//	incoming.json     from here on the image will become the database
//	limpet.db         the image, renamed; sqlstore.AdoptFile
//	(log removed)     it ends before the image, or has other entries
//	manifest.json     that of the image
//	(incoming.json removed)
type manifestStore struct {
	dir   string
	store *sqlstore.Store
	logs  *raftlog.Log
	mu    point.Mutex // held while the manifest is written

	current atomic.Pointer[manifest] // nil if there is none

	index    atomic.Uint64             // index of the manifest; 0 if there is none
	received pieceCounter              // number of pieces of images that have arrived since the start
	opening  atomic.Pointer[time.Time] // since when a member has waited for an image to begin; nil if none waits
	adopting atomic.Bool               // a received image is replacing the database, or has failed to
}

// Create implements raft.SnapshotStore.
func (m *manifestStore) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &manifestSink{m: m, meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%d-%d", term, index), Index: index, Term: term,
		Configuration: conf, ConfigurationIndex: confIndex,
	}}, nil
}

// List implements raft.SnapshotStore.
func (m *manifestStore) List() ([]*raft.SnapshotMeta, error) {
	if meta := m.newest().SnapshotMeta; meta.Index > 0 { // a manifest may have only Image
		return []*raft.SnapshotMeta{&meta}, nil
	}
	return nil, nil
}

// newest returns the manifest, which must not be changed. It is zero if there is none.
func (m *manifestStore) newest() *manifest {
	if man := m.current.Load(); man != nil {
		return man
	}
	return new(manifest)
}

// read reads the manifest, if there is one. After that the file is only written.
func (m *manifestStore) read() error {
	man, err := readManifest(filepath.Join(m.dir, manifestName))
	if err != nil {
		return ignoreMissing(err)
	}
	m.current.Store(man)
	m.index.Store(man.Index)
	return nil
}

func readManifest(file string) (*manifest, error) {
	man := new(manifest)
	if err := damage.ReadSealed(file, man); err != nil {
		return nil, err
	}
	return man, nil
}

// setManifest replaces the manifest. The caller holds mu, or raft does not run yet.
func (m *manifestStore) setManifest(man *manifest) error {
	if err := writeManifest(filepath.Join(m.dir, manifestName), man); err != nil {
		return err
	}
	m.current.Store(man)
	m.index.Store(man.Index)
	return nil
}

// writeManifest replaces the file in one step. After a crash there is either the old or the new
// one.
func writeManifest(file string, man *manifest) error {
	// A manifest may have only Image. Older programs give it to raft, which cannot read version 0.
	man.Version = cmp.Or(man.Version, raft.SnapshotVersionMax)
	return damage.WriteSealed(file, man)
}

// Open implements raft.SnapshotStore. An image that was just received has no bytes here: Restore takes its file.
// Otherwise another member needs the data of this one, and it returns the live database as a
// stream, whose exact size is in the metadata.
func (m *manifestStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if in, err := readManifest(filepath.Join(m.dir, incomingName)); err == nil && in.ID == id {
		return &in.SnapshotMeta, io.NopCloser(strings.NewReader("")), nil
	}
	meta := m.newest().SnapshotMeta
	if meta.ID != id {
		return nil, nil, fmt.Errorf("raftfsm: snapshot %s does not exist", id)
	}
	m.opening.CompareAndSwap(nil, new(time.Now()))
	defer m.opening.Store(nil)
	pr, pw := io.Pipe()
	size := make(chan int64, 1)
	// Owner: the reader of the pipe; ends when it has read everything or closed the pipe.
	go func() {
		err := sendImage(context.Background(), m.store, func(n int64) { size <- n }, pw)
		close(size)
		_ = pw.CloseWithError(err)
	}()
	n, ok := <-size
	if !ok {
		_, err := pr.Read(make([]byte, 1))
		return nil, nil, err
	}
	meta.Size = n
	return &meta, pr, nil
}

// manifestSink writes a manifest. For the image of another member, raft writes one byte to it: the transport has
// received the file before. For a snapshot of this member, raft writes nothing.
type manifestSink struct {
	pieceCounter
	m    *manifestStore
	meta raft.SnapshotMeta
}

// ID implements raft.SnapshotSink.
func (s *manifestSink) ID() string { return s.meta.ID }

// Cancel implements raft.SnapshotSink.
func (s *manifestSink) Cancel() error { return nil }

// Close implements raft.SnapshotSink.
func (s *manifestSink) Close() error {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if s.Load() == 0 {
		// Persist may have waited for a stalled disk. With the older index, raft would accept entries from before the
		// image into the emptied log, and could never append to that again.
		if s.m.adopting.Load() || s.meta.Index < s.m.index.Load() {
			return errors.New("raftfsm: the leader's database has overtaken this snapshot")
		}
		man := &manifest{SnapshotMeta: s.meta}
		if image := s.m.newest().Image; image > man.Index {
			man.Image = image
		}
		return s.m.setManifest(man)
	}
	if err := point.Rename(filepath.Join(s.m.dir, partialImageName), filepath.Join(s.m.dir, imageName)); err != nil {
		return err
	}
	// This also syncs the folder, and so the renamed image.
	if err := writeManifest(filepath.Join(s.m.dir, incomingName), &manifest{SnapshotMeta: s.meta}); err != nil {
		return errors.Join(err, removeIncoming(s.m.dir)) // raft goes on with its log, which a start must not remove
	}
	return nil
}

// open reads the manifest. If the log ends below it, open removes the log: a crash came after the
// manifest was written and before the log was removed. New entries would leave a gap after the old
// ones.
func (m *manifestStore) open() error {
	if err := m.read(); err != nil {
		return err
	}
	first, last, err := m.logs.Span()
	if err != nil || last == 0 || last >= m.index.Load() {
		return err
	}
	return m.logs.DeleteRange(first, last)
}
