package released

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"limpet/test/e2e/harness/releases"
)

// evidence checks that the unpacked recording in dir has a format.
type evidence func(t *testing.T, dir string)

// formats has each item of the table of formats in docs/schema.md, with the recording that has it.
var formats = []struct {
	version, item, kind string
	check               evidence
}{
	{"v0.1.0", "database schema 1", "member", hasSchema("m1", firstSchema)},
	{"v0.1.0", "entries of format 1", "new-cluster", mustReplay("m1", 1)},
	{"v0.1.0", "entries of format 8", "three", mustReplay("m1", 8)},
	{"v0.1.0", "a snapshot file", "member", hasText("plain.db", "SQLite format 3")},
	{"v0.1.0", "a compressed snapshot file", "member", hasText("snapshots/*", zstdMagic)},

	{"v0.2.0", "database schema 1", "first-schema", hasSchema("killed", firstSchema)},
	{"v0.2.0", "entries of format 10", "witness", mustReplay("m2", 10)},
	{"v0.2.0", "a witness's folder of version 1", "witness", hasText("witness/*.json", `"format":1,`)},
	{"v0.2.0", "the batches of a witness", "witness", hasText("witness/*.batches", "")},
	{"v0.2.0", "backup objects of version 1", "backup", hasText("backup/cluster-*/000001/*.v1", "")},

	{"v0.3.0", "database schema 2", "checksums", hasSchema("m1", schemaWithChecksums)},
	{"v0.3.0", "entries of format 12", "backup-entry", mustReplay("m1", 12)},
	{"v0.3.0", "small files with a checksum", "checksums", hasText("m1/limpet.json", `"checksum":`)},
	{"v0.3.0", "backup subfolders of version 2", "subfolders", hasText("backup/*/000001/*_more.v2/*.v1", "")},
	{"v0.3.0", "encrypted snapshots", "encrypted-snapshots", hasText("plain/*", "age-encryption.org/v1\n")},
	{"v0.3.0", "their label of version 1", "encrypted-snapshots", hasText("plain/*", `"format":1,`)},

	{"v0.4.0", "log segments of codec 2", "compressed-log", hasText("m1/raft/wal-meta.db", `"Codec":2,`)},
	{"v0.4.0", "compressed entries", "compressed-log", mustReplay("m1", zstdMagic[0])},
	{"v0.4.0", "settings in backups", "encrypted-backup", hasText(storedSettings, "")},
	{"v0.4.0", "the labels of backups", "labels", hasText("backup/*/label.json", `"cluster_name":"paris"`)},

	{"v0.5.0", "NAME.site", "site-note", hasText("h1.site/cluster.json", `"boards":`)},
	{"v0.5.0", "the shared backup settings", "shared-backup", hasText("m2"+settingsFile, recorded("backup"))},
	{"v0.5.0", "limpet.db.compaction", "compaction", hasText("m1/limpet.db.compaction", `"revisions":`)},

	{"v0.6.0", "retired values", "retired-values", hasText("m2"+settingsFile, `"retired":`)},
	{"v0.6.0", "ancestors on members", "ancestors", hasText("h3/limpet.json", `"earlier":`)},
	{"v0.6.0", "ancestors in backups", "ancestors", hasText("backup/*/replaces.json", ",")}, // two of them
	{"v0.6.0", "token fingerprints", "site-note", hasText("h1.site/cluster.json", `"tokens":`)},

	{"v0.7.0", "edited_since", "backup-edits", hasText("m1"+settingsFile, `"edited_since":`)},
	{"v0.7.0", "displaced", "backup-edits", hasText("m1"+settingsFile, `"displaced":`)},

	{"v0.8.0", "original_revision", "original-revision", hasText("backup/*/label.json", `"original_revision":`)},

	{"v0.9.0", "limpet.db.auth", "auth-mark", hasText("m1/limpet.db.auth", "")},
	{"v0.9.0", "resolved addresses", "resolved", hasText("m1/peers.json", `"resolved":`)},

	{"v0.10.0", "the owner of a raft log", "log-owner", hasText("wal/*/data-dir", recorded("m1"))},
}

// TestFormatsAreRecorded checks that the recordings really have the formats for which they were made.
func TestFormatsAreRecorded(t *testing.T) {
	t.Parallel()
	for _, f := range formats {
		t.Run(f.version+" "+f.item, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			unpack(t, archiveOf(f.kind, f.version), dir)
			f.check(t, dir)
		})
	}
}

// TestEachReleaseIsRecorded fails if a row of the table of formats lacks a recording, or an item in formats.
func TestEachReleaseIsRecorded(t *testing.T) {
	var want []string
	for _, k := range kinds {
		for _, r := range k.releases() {
			want = append(want, archiveOf(k.name, r.Version))
		}
	}
	slices.Sort(want)
	got := must[[]string](t)(filepath.Glob(archiveOf("*", "*")))
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("got the recordings %q, want %q; doc.go says how to record", got, want)
	}

	hasItem := map[string]bool{}
	for _, f := range formats {
		hasItem[f.version] = true
	}
	table := readFile(t, repository+"/docs/schema.md")
	for _, r := range releases.All {
		addsNothing := strings.Contains(table, fmt.Sprintf("| %s | %s | no new format |", r.Version, r.Commit))
		if !addsNothing && !hasItem[r.Version] {
			t.Errorf("%s has added a format: add a kind of recording that has it, and an item to formats", r.Version)
		}
	}
}

// hasText wants a file that matches a pattern, is not empty, and contains a text.
func hasText(pattern, text string) evidence {
	return func(t *testing.T, dir string) {
		paths := must[[]string](t)(filepath.Glob(filepath.Join(dir, pattern)))
		for _, path := range paths {
			if content := readFile(t, path); content != "" && strings.Contains(content, text) {
				return
			}
		}
		t.Errorf("none of the %d files %s has %q", len(paths), pattern, text)
	}
}

func hasSchema(dataDir, want string) evidence {
	return func(t *testing.T, dir string) {
		if got := queryValue(t, filepath.Join(dir, dataDir), "PRAGMA user_version"); got != want {
			t.Errorf("got the schema %q, want %s", got, want)
		}
	}
}

// zstdMagic begins compressed data. In a log, its first byte takes the place of an entry's format.
const zstdMagic = "\x28\xb5\x2f\xfd"

// mustReplay wants an entry of a format that is in a member's log, but not yet in its database.
func mustReplay(dataDir string, format byte) evidence {
	return func(t *testing.T, dir string) {
		dir = filepath.Join(dir, dataDir)
		value := queryValue(t, dir, "SELECT coalesce(max(value), 0) FROM meta WHERE name = 'applied'")
		applied := must[uint64](t)(strconv.ParseUint(value, 10, 64))

		var newest uint64
		for _, segment := range must[[]string](t)(filepath.Glob(dir + "/raft/*.wal")) {
			newest = max(newest, newestEntry(must[[]byte](t)(os.ReadFile(segment)), format))
		}
		if newest <= applied {
			t.Errorf("the newest entry of format %d has the index %d, and %d is applied", format, newest, applied)
		}
	}
}

// newestEntry returns the index of the last command of a format in a log segment; 0 if there is none. The layout is
// described in raftfsm/raftlog.
func newestEntry(segment []byte, format byte) (newest uint64) {
	const segmentHeader, frameHeader, entryFrame, commitFrame, commandType = 32, 8, 1, 3, 0
	for rest := segment[segmentHeader:]; len(rest) >= frameHeader && rest[0] != 0; {
		frame, size := rest[0], binary.LittleEndian.Uint32(rest[4:])
		if frame == commitFrame { // it has a checksum in place of a size
			size = 0
		}
		payload := bytes.NewBuffer(rest[frameHeader:][:size])
		rest = rest[frameHeader+(size+7)/8*8:]
		if frame != entryFrame {
			continue
		}

		var head [4]uint64 // index, term, type, and size of the data
		for i := range head {
			head[i], _ = binary.ReadUvarint(payload) // after an error, the payload is empty and matches no format
		}
		if head[2] == commandType && bytes.HasPrefix(payload.Bytes(), []byte{format}) {
			newest = head[0]
		}
	}
	return newest
}
