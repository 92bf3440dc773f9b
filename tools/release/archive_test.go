package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"testing"
)

// writeTestArchive writes an image archive. The programs in it are short texts.
func writeTestArchive(t *testing.T, file string) {
	t.Helper()
	f := stagingFolder(t.TempDir())
	for _, target := range targets {
		write(t, f.path(target.fileName()), "program for "+target.name)
	}
	r := release{repo: "../..", version: "v1.2.3", time: commitTime, targets: targets}
	if err := r.writeImageArchive(f, "image.tar"); err != nil {
		t.Fatal(err)
	}
	write(t, file, read(t, f.path("image.tar")))
}

// TestImageArchive checks that the index leads to the images of all platforms, and that manifest.json gives
// each a name of its own.
func TestImageArchive(t *testing.T) {
	file := filepath.Join(t.TempDir(), "image.tar")
	writeTestArchive(t, file)
	files := map[string][]byte{}
	for all := tar.NewReader(bytes.NewReader([]byte(read(t, file)))); ; {
		h, err := all.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if files[h.Name], err = io.ReadAll(all); err != nil {
			t.Fatal(err)
		}
	}
	var index struct{ Manifests []descriptor }
	get := func(name string, into any) {
		t.Helper()
		if err := json.Unmarshal(files[name], into); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	get("index.json", &index)
	if len(index.Manifests) != 1 || index.Manifests[0].Annotations["io.containerd.image.name"] != "docker.io/library/limpet:v1.2.3" {
		t.Fatalf("index.json: got %+v, want one image limpet:v1.2.3", index)
	}
	get(blobName(index.Manifests[0].Digest), &index)
	var platforms []platform
	for _, m := range index.Manifests {
		platforms = append(platforms, *m.Platform)
		if data := files[blobName(m.Digest)]; digest(data) != m.Digest || len(data) != m.Size {
			t.Errorf("the manifest for %v is not what the index says", *m.Platform)
		}
	}
	want := []platform{
		{"amd64", "linux", ""}, {"arm64", "linux", ""}, {"arm", "linux", "v6"}, {"arm", "linux", "v7"},
		{"riscv64", "linux", ""},
	}
	if !slices.Equal(platforms, want) {
		t.Errorf("platforms: got %v, want %v", platforms, want)
	}
	var dockerImages []struct {
		Config           string
		RepoTags, Layers []string
	}
	get("manifest.json", &dockerImages)
	if len(dockerImages) != len(want) {
		t.Fatalf("manifest.json: got %+v", dockerImages)
	}
	v7 := dockerImages[3]
	if v7.RepoTags[0] != "limpet:v1.2.3-armv7" || files[v7.Config] == nil || files[v7.Layers[0]] == nil {
		t.Errorf("manifest.json: got %+v", dockerImages)
	}
}
