package damage

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

const (
	firstObject  = "{\n  \"id\": \"1234\"\n}\n"
	secondObject = "{\n  \"id\": \"5678\"\n}\n"
)

func TestSealNoticesEachFlipAndCut(t *testing.T) {
	sealed := Seal([]byte(firstObject))
	if err := errors.Join(checkSeal(sealed), checkSeal([]byte(firstObject))); err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(sealed) {
		flipped := bytes.Clone(sealed)
		flipped[bit/8] ^= 1 << (bit % 8)
		if checkSeal(flipped) == nil || checkSeal(sealed[:bit/8]) == nil {
			t.Errorf("a flip of bit %d, or a cut there, is not noticed", bit)
		}
	}
}

func FuzzSeal(f *testing.F) {
	f.Add([]byte(firstObject))
	f.Add(Seal([]byte(firstObject)))
	f.Fuzz(func(t *testing.T, content []byte) {
		var fields map[string]any
		if checkSeal(content) != nil || json.Unmarshal(content, &fields) != nil || len(fields) == 0 {
			return
		}
		sealed := Seal(content)
		if !json.Valid(sealed) || checkSeal(sealed) != nil || !bytes.Equal(Seal(sealed), sealed) {
			t.Errorf("%q is sealed as %q", content, sealed)
		}
	})
}

// twiceWritten returns a file that had firstObject, and has secondObject.
func twiceWritten(t *testing.T) (CopiedFile, *History) {
	dir := t.TempDir()
	f := CopiedFile{Path: filepath.Join(dir, "f"), Sealed: true}
	if err := errors.Join(f.Write([]byte(firstObject)), f.Write([]byte(secondObject))); err != nil {
		t.Fatal(err)
	}
	return f, OpenHistory(dir, slog.New(slog.DiscardHandler))
}

func TestCopiedFile(t *testing.T) {
	const other = `{"id": "9"}`
	for name, c := range map[string]struct {
		suffix, content string // of the file that is replaced
		want            string
		found           int
	}{
		"zeros":                            {"", "\x00\x00\x00", secondObject, 1},
		"an old block":                     {"", string(Seal([]byte(firstObject))), secondObject, 1},
		"an old block without a checksum":  {"", firstObject, secondObject, 1},
		"an older program writes the same": {"", secondObject, secondObject, 0},
		"an older program changes it":      {"", other, other, 0},
		"a power cut before the copy":      {"", string(Seal([]byte(other))), other, 0},
		"a damaged copy":                   {CopySuffix, "{", secondObject, 1},
	} {
		f, h := twiceWritten(t)
		if err := os.WriteFile(f.Path+c.suffix, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		want := Seal([]byte(c.want))
		if got, err := f.Read(); err != nil || !bytes.Equal(Seal(got), want) || len(f.Examine()) != c.found {
			t.Errorf("%s: got %q, %v, %v, want %q", name, got, err, f.Examine(), c.want)
		}
		err := f.Mend(h)
		s := f.inspect()
		if !bytes.Equal(s.content, want) || !bytes.Equal(s.copied.Content, want) || err != nil {
			t.Errorf("%s: after Mend, got %q and %q, %v", name, s.content, s.copied.Content, err)
		}
		if got := h.Summary(); got.Found != c.found || got.Repaired != c.found {
			t.Errorf("%s: got %+v, want %d repairs", name, got, c.found)
		}
	}
}

func TestRemovedFileStaysRemoved(t *testing.T) {
	f, h := twiceWritten(t)
	if err := errors.Join(os.Remove(f.Path), f.Mend(h)); err != nil {
		t.Fatal(err)
	}
	if got, err := f.Read(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %q, %v, want no file", got, err)
	}
}

// blockWrites makes safefile.Write fail for a path, as a full disk does.
func blockWrites(t *testing.T, path string) {
	if err := os.MkdirAll(path+".tmp/x", 0o700); err != nil {
		t.Fatal(err)
	}
}

func TestCopyNeverStaysBehind(t *testing.T) {
	f, _ := twiceWritten(t)
	blockWrites(t, f.Path+CopySuffix)
	if err := errors.Join(f.Write([]byte(`{"id": "9"}`)), os.Truncate(f.Path, 5)); err != nil {
		t.Fatal(err)
	}
	if got, err := f.Read(); len(findingsOf(err)) != 1 {
		t.Errorf("got %q, %v, want no content that is older than the last write", got, err)
	}
}

func TestCopyCountsWhileTheFileCannotBeMended(t *testing.T) {
	f, h := twiceWritten(t)
	blockWrites(t, f.Path)
	if err := os.Truncate(f.Path, 5); err != nil {
		t.Fatal(err)
	}
	mendErr := f.Mend(h)
	got, err := f.Read()
	if mendErr == nil || err != nil || !bytes.Equal(got, Seal([]byte(secondObject))) || h.Summary().Repaired != 0 {
		t.Errorf("got %q, %v, %v and %+v, want the copy, and no repair", got, err, mendErr, h.Summary())
	}
}
