package server

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// fileState is the state of a file at one time.
type fileState struct {
	info fs.FileInfo
	data []byte
}

// dataFiles returns the state of all files in a data directory.
func dataFiles(t *testing.T, dir string) map[string]fileState {
	t.Helper()
	files := map[string]fileState{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = fileState{info, data}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestStartReplacesNoUnchangedFile checks that a start does not rewrite files that stay the same. On a full
// disk there would be no space for a second copy.
func TestStartReplacesNoUnchangedFile(t *testing.T) { simulate(t, testStartReplacesNoUnchangedFile) }

func testStartReplacesNoUnchangedFile(t *testing.T) {
	cfg := secureConfig(t)
	for range 2 { // the first two starts create and complete the files
		start(t, cfg).stop()
	}
	before := dataFiles(t, cfg.DataDir)
	start(t, cfg).stop()
	after := dataFiles(t, cfg.DataDir)
	for _, name := range []string{identityFile, tokenFile} {
		if before[filepath.Join(cfg.DataDir, name)].info == nil {
			t.Errorf("%s is missing, so the test does not check it", name)
		}
	}
	for path, was := range before {
		is, ok := after[path]
		if ok && bytes.Equal(is.data, was.data) && !os.SameFile(is.info, was.info) {
			t.Errorf("%s was replaced by a file with the same content", path)
		}
	}
}
