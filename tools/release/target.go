package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// maxBinarySize is the largest size of a binary in bytes. The aim is 30 MB, since boards with 8 GB of flash
// need the space for other things.
const maxBinarySize = 38_000_000

// target is an architecture that releases are built for. Its name is the one that install.sh uses.
type target struct {
	name string
	env  []string // variables for the go command, which select the oldest processors of the architecture
}

var targets = []target{
	{"amd64", []string{"GOARCH=amd64", "GOAMD64=v1"}},
	{"arm64", []string{"GOARCH=arm64", "GOARM64=v8.0"}},
	{"armv7", []string{"GOARCH=arm", "GOARM=7"}},
	{"riscv64", []string{"GOARCH=riscv64", "GORISCV64=rva20u64"}},
}

// selectTargets returns the architectures in a comma-separated list. An empty list means all.
func selectTargets(archs string) ([]target, error) {
	if archs == "" {
		return targets, nil
	}
	var out []target
	for _, name := range strings.Split(archs, ",") {
		t, ok := findTarget(name)
		if !ok {
			return nil, fmt.Errorf("there is no architecture %q; there are %s", name, targetNames())
		}
		out = append(out, t)
	}
	return out, nil
}

func findTarget(name string) (target, bool) {
	for _, t := range targets {
		if t.name == name {
			return t, true
		}
	}
	return target{}, false
}

func targetNames() string {
	var names []string
	for _, t := range targets {
		names = append(names, t.name)
	}
	return strings.Join(names, ", ")
}

// platform returns the architecture in the form that images use.
func (t target) platform() platform {
	if t.name == "armv7" {
		return platform{Architecture: "arm", OS: "linux", Variant: "v7"}
	}
	return platform{Architecture: t.name, OS: "linux"}
}

func (t target) fileName() string { return "limpet-linux-" + t.name }

// build builds the binary of an architecture with make build, which has the flags. The binary must not depend on the
// machine, so a C compiler and the user's Go flags are excluded. The linker gets version and commit from here,
// because what the go command would add about the commit differs between a clone and a worktree.
func (r release) build(t target, path string) error {
	cmd := exec.Command("make", "-s", "build", "BINARY="+path, "VERSION="+r.version, "COMMIT="+r.commit)
	cmd.Dir = r.repo
	// With an empty GOFLAGS, the value from go env -w would apply.
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=readonly", "GOEXPERIMENT=", "GOWORK=off", "CGO_ENABLED=0", "GOOS=linux")
	cmd.Env = append(cmd.Env, t.env...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build %s: %w", t.fileName(), err)
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	fmt.Printf("%s of %s %s: %.1f MB (limit %d MB)\n", t.fileName(), r.version, r.commit, float64(info.Size())/1e6, maxBinarySize/1_000_000)
	if info.Size() > maxBinarySize {
		return fmt.Errorf("%s has %d bytes, more than %d: find large parts with go version -m and go tool nm -size, and remove some", t.fileName(), info.Size(), maxBinarySize)
	}
	return nil
}
