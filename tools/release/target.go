package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// maxWitnessSize limits the bytes of the small build, which can only be a witness. Many routers have 16 MB of flash.
const maxWitnessSize = 10_000_000

// target is an architecture that releases are built for. Its name is the one that install.sh uses.
type target struct {
	name string
	env  []string // variables for the go command, which select the oldest processors of the architecture
}

// targets have limpet with its packages and its image, and the small build.
var targets = []target{
	{"amd64", []string{"GOARCH=amd64", "GOAMD64=v1"}},
	{"arm64", []string{"GOARCH=arm64", "GOARM64=v8.0"}},
	{"armv6", []string{"GOARCH=arm", "GOARM=6"}},
	{"armv7", []string{"GOARCH=arm", "GOARM=7"}},
	{"riscv64", []string{"GOARCH=riscv64", "GORISCV64=rva20u64"}},
}

// witnessOnlyTargets have only the small build. Routers with these processors lack floating point.
var witnessOnlyTargets = []target{
	{"armv5", []string{"GOARCH=arm", "GOARM=5"}},
	{"mips", []string{"GOARCH=mips", "GOMIPS=softfloat"}},
	{"mipsle", []string{"GOARCH=mipsle", "GOMIPS=softfloat"}},
}

// selectTargets returns the architectures in a comma-separated list. An empty list means all.
func selectTargets(archs string) (whole, witnessOnly []target, err error) {
	if archs == "" {
		return targets, witnessOnlyTargets, nil
	}
	for _, name := range strings.Split(archs, ",") {
		if t, ok := findTarget(targets, name); ok {
			whole = append(whole, t)
		} else if t, ok := findTarget(witnessOnlyTargets, name); ok {
			witnessOnly = append(witnessOnly, t)
		} else {
			all := targetNames(slices.Concat(targets, witnessOnlyTargets))
			return nil, nil, fmt.Errorf("there is no architecture %q; there are %s", name, all)
		}
	}
	if len(whole) == 0 {
		return nil, nil, fmt.Errorf("only the witness is built for %s: add one of %s, or use make build-witness",
			archs, targetNames(targets))
	}
	return whole, witnessOnly, nil
}

func findTarget(among []target, name string) (target, bool) {
	for _, t := range among {
		if t.name == name {
			return t, true
		}
	}
	return target{}, false
}

func targetNames(of []target) string {
	var names []string
	for _, t := range of {
		names = append(names, t.name)
	}
	return strings.Join(names, ", ")
}

// platform returns the architecture in the form that images use.
func (t target) platform() platform {
	if version, ok := strings.CutPrefix(t.name, "armv"); ok {
		return platform{Architecture: "arm", OS: "linux", Variant: "v" + version}
	}
	return platform{Architecture: t.name, OS: "linux"}
}

// program is one of the two builds.
type program struct {
	name       string
	makeTarget string
}

var (
	wholeProgram   = program{"limpet", "build"}
	witnessProgram = program{"limpet-witness", "build-witness"}
)

func (p program) fileName(t target) string { return p.name + "-linux-" + t.name }

func (t target) fileName() string { return wholeProgram.fileName(t) }

// build builds a program for an architecture with make, which has the flags. The binary must not depend on the
// machine, so a C compiler and the user's Go flags are excluded. The linker gets version and commit from here,
// because what the go command would add about the commit differs between a clone and a worktree.
func (r release) build(p program, t target, path string) error {
	name := p.fileName(t)
	cmd := exec.Command("make", "-s", p.makeTarget, "BINARY="+path, "VERSION="+r.version, "COMMIT="+r.commit)
	cmd.Dir = r.repo
	// With an empty GOFLAGS, the value from go env -w would apply.
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=readonly", "GOEXPERIMENT=", "GOWORK=off", "CGO_ENABLED=0", "GOOS=linux")
	cmd.Env = append(cmd.Env, t.env...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build %s: %w", name, err)
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	fmt.Printf("%s of %s %s: %.1f MB\n", name, r.version, r.commit, float64(info.Size())/1e6)
	if p == witnessProgram && info.Size() > maxWitnessSize {
		return fmt.Errorf("%s has %d bytes, more than %d: "+
			"find large parts with go version -m and go tool nm -size, and remove some",
			name, info.Size(), maxWitnessSize)
	}
	return nil
}
