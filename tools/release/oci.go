package main

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Media types of the image format of the Open Container Initiative.
const (
	typeIndex    = "application/vnd.oci.image.index.v1+json"
	typeManifest = "application/vnd.oci.image.manifest.v1+json"
	typeConfig   = "application/vnd.oci.image.config.v1+json"
	typeLayer    = "application/vnd.oci.image.layer.v1.tar+gzip"
)

// descriptor refers to a blob.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Platform    *platform         `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

type platform struct {
	Architecture string `json:"architecture"`
	OS           string `json:"os"`
	Variant      string `json:"variant,omitempty"`
}

// containerConfig says how a container is run.
type containerConfig struct {
	User         string              `json:",omitempty"`
	ExposedPorts map[string]struct{} `json:",omitempty"`
	Env          []string            `json:",omitempty"`
	Entrypoint   []string            `json:",omitempty"`
	Cmd          []string            `json:",omitempty"`
	Volumes      map[string]struct{} `json:",omitempty"`
	WorkingDir   string              `json:",omitempty"`
}

// imageArchive writes an OCI image layout as a tar file. It also contains manifest.json for those versions of
// Docker that store only images of one platform and do not read index.json.
type imageArchive struct {
	modTime time.Time
	out     *tar.Writer
	written map[string]bool // names of the files in the archive
}

// writeImageArchive writes the images of all architectures under one name. They are the same as those that
// deploy/Dockerfile builds.
func (r release) writeImageArchive(f stagingFolder, name string) error {
	dockerfile, err := os.ReadFile(filepath.Join(r.repo, "deploy", "Dockerfile"))
	if err != nil {
		return err
	}
	run, err := parseDockerfile(dockerfile)
	if err != nil {
		return fmt.Errorf("deploy/Dockerfile: %w", err)
	}
	file, err := os.Create(f.path(name))
	if err != nil {
		return err
	}
	defer file.Close()
	buffered := bufio.NewWriter(file)
	a := imageArchive{modTime: r.time, out: tar.NewWriter(buffered), written: map[string]bool{}}
	if err := r.writeImages(a, f, run); err != nil {
		return err
	}
	if err := a.out.Close(); err != nil {
		return err
	}
	if err := buffered.Flush(); err != nil {
		return err
	}
	return file.Close()
}

// dockerImage is an entry of manifest.json.
type dockerImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

func (r release) writeImages(a imageArchive, f stagingFolder, run containerConfig) error {
	var dockerImages []dockerImage
	var manifests []descriptor
	for _, t := range r.targets {
		manifest, image, err := r.writePlatformImage(t, a, f, run)
		if err != nil {
			return err
		}
		manifests, dockerImages = append(manifests, manifest), append(dockerImages, image)
	}
	// index.json has one entry for all architectures. podman then selects the image for its machine.
	index, err := a.writeJSONBlob(typeIndex, map[string]any{"schemaVersion": 2, "mediaType": typeIndex, "manifests": manifests})
	if err != nil {
		return err
	}
	index.Annotations = map[string]string{
		"org.opencontainers.image.ref.name": "limpet:" + r.version,                   // the name for podman
		"io.containerd.image.name":          "docker.io/library/limpet:" + r.version, // the full form of limpet:VERSION
	}
	for _, file := range []struct {
		name    string
		content any
	}{
		{"oci-layout", map[string]string{"imageLayoutVersion": "1.0.0"}},
		{"index.json", map[string]any{"schemaVersion": 2, "mediaType": typeIndex, "manifests": []descriptor{index}}},
		{"manifest.json", dockerImages},
	} {
		text, err := json.Marshal(file.content)
		if err != nil {
			return err
		}
		if err := a.writeFile(file.name, text); err != nil {
			return err
		}
	}
	return nil
}

// writePlatformImage writes the image of one architecture. It returns the entries for the index and for
// manifest.json.
func (r release) writePlatformImage(t target, a imageArchive, f stagingFolder, run containerConfig) (manifest descriptor, docker dockerImage, err error) {
	layer, err := imageLayer(f.path(t.fileName()), r.time)
	if err != nil {
		return manifest, docker, err
	}
	zipped, err := gzipAtLevel(layer, gzip.DefaultCompression) // the best level takes several times as long
	if err != nil {
		return manifest, docker, err
	}
	layerBlob, err := a.writeBlob(typeLayer, zipped)
	if err != nil {
		return manifest, docker, err
	}
	p := t.platform()
	configBlob, err := a.writeJSONBlob(typeConfig, map[string]any{
		"created": r.time, "architecture": p.Architecture, "variant": p.Variant, "os": p.OS, "config": run,
		"rootfs":  map[string]any{"type": "layers", "diff_ids": []string{digest(layer)}},
		"history": []any{map[string]any{"created": r.time, "created_by": "make release"}},
	})
	if err != nil {
		return manifest, docker, err
	}
	manifest, err = a.writeJSONBlob(typeManifest, map[string]any{"schemaVersion": 2, "mediaType": typeManifest, "config": configBlob, "layers": []descriptor{layerBlob}})
	manifest.Platform = &p
	tag := "limpet:" + r.version
	if len(r.targets) > 1 {
		tag += "-" + t.name
	}
	return manifest, dockerImage{Config: blobName(configBlob.Digest), RepoTags: []string{tag}, Layers: []string{blobName(layerBlob.Digest)}}, err
}

func (a imageArchive) writeJSONBlob(mediaType string, content any) (descriptor, error) {
	text, err := json.Marshal(content)
	if err != nil {
		return descriptor{}, err
	}
	return a.writeBlob(mediaType, text)
}

func (a imageArchive) writeBlob(mediaType string, data []byte) (descriptor, error) {
	d := descriptor{MediaType: mediaType, Digest: digest(data), Size: len(data)}
	return d, a.writeFile(blobName(d.Digest), data)
}

func digest(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

func blobName(digest string) string { return "blobs/" + strings.Replace(digest, ":", "/", 1) }

// writeFile adds a file, unless the archive already has one with this name. Blobs are named by their hash, so
// the content would be the same.
func (a imageArchive) writeFile(name string, data []byte) error {
	if a.written[name] {
		return nil
	}
	a.written[name] = true
	h := tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(data)), Mode: 0o644, ModTime: a.modTime, Format: tar.FormatUSTAR}
	if err := a.out.WriteHeader(&h); err != nil {
		return err
	}
	_, err := a.out.Write(data)
	return err
}

// imageLayer returns the only layer of an image: the program and imageEntries.
func imageLayer(program string, modTime time.Time) ([]byte, error) {
	data, err := os.ReadFile(program)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	headers := []tar.Header{}
	for _, dir := range []string{"usr/", "usr/local/", "usr/local/bin/", "var/", "var/lib/"} {
		headers = append(headers, tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755})
	}
	headers = append(headers, tar.Header{Typeflag: tar.TypeReg, Name: "usr/local/bin/limpet", Size: int64(len(data)), Mode: 0o755})
	for _, h := range append(headers, imageEntries...) {
		h.ModTime, h.Format = modTime, tar.FormatUSTAR
		if err := w.WriteHeader(&h); err != nil {
			return nil, err
		}
		if h.Typeflag == tar.TypeReg {
			if _, err := io.Copy(w, bytes.NewReader(data)); err != nil {
				return nil, err
			}
		}
	}
	err = w.Close()
	return out.Bytes(), err
}

// parseDockerfile returns the settings for running a container from a Dockerfile. It knows only the
// instructions that deploy/Dockerfile has.
func parseDockerfile(dockerfile []byte) (containerConfig, error) {
	c := containerConfig{ExposedPorts: map[string]struct{}{}, Volumes: map[string]struct{}{}}
	for line := range strings.Lines(string(dockerfile)) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		var err error
		switch instruction {
		case "ENV":
			c.Env = append(c.Env, rest)
		case "USER":
			c.User = rest
		case "WORKDIR":
			c.WorkingDir = rest
		case "VOLUME":
			c.Volumes[rest] = struct{}{}
		case "EXPOSE":
			for port := range strings.FieldsSeq(rest) {
				c.ExposedPorts[port] = struct{}{}
			}
		case "ENTRYPOINT":
			err = json.Unmarshal([]byte(rest), &c.Entrypoint)
		case "CMD":
			err = json.Unmarshal([]byte(rest), &c.Cmd)
		case "", "#", "FROM", "ARG", "ADD", "COPY": // imageLayer does the same as these
		default:
			err = fmt.Errorf("unknown instruction %s", instruction)
		}
		if err != nil {
			return c, err
		}
	}
	return c, nil
}
