// Command release builds a release of limpet: a folder that any static web server can offer, and from which
// install.sh downloads.
//
//	OUT/VERSION/limpet-linux-ARCH           the static binary
//	OUT/VERSION/limpet-linux-ARCH.sha256    its hash, as sha256sum writes it
//	OUT/VERSION/limpet-linux-ARCH.cdx.json  its SBOM (CycloneDX)
//	OUT/VERSION/limpet-linux-ARCH.deb       the package for Debian; also .rpm and .apk
//	OUT/VERSION/limpet-witness-linux-ARCH   the small build, which can only be a witness; also .sha256 and .cdx.json
//	OUT/VERSION/limpet-oci.tar              the container image for all architectures
//	OUT/VERSION/limpet-chart.tgz            the chart for Helm
//	OUT/VERSION/limpet-image.tar            the links and folders of a container image, for the Dockerfile
//	OUT/VERSION/Dockerfile, install.sh      as in the repository
//	OUT/VERSION/alerts.yaml                 the alert rules for Prometheus
//	OUT/VERSION/sha256sums.txt              the hashes of all of these
//	OUT/dists/CHANNEL                       the package lists for apt, see apt.go
//	OUT/install.sh                          that of the latest release, for curl | sh
//	OUT/channels/CHANNEL                    the latest VERSION; give releases of an older line another channel
//
// The same commit, version and Go give the same bytes on every machine. make release runs this command.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"
)

var (
	versionPattern = regexp.MustCompile(`^v[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$`)
	commitPattern  = regexp.MustCompile(`^[0-9a-f]{40,64}(-dirty)?$`)
	channelPattern = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	mirrorPattern  = regexp.MustCompile(`^https?://[A-Za-z0-9._:/\[\]-]+[^/]$`)
)

// alertRules is the file with the rules for Prometheus, in the source.
const alertRules = "deploy/monitoring/alerts.yaml"

// release holds the settings of one run.
type release struct {
	repo       string // the folder with the source
	out        string // the folder with all releases
	version    string
	commit     string
	time       time.Time // time of the commit, which all files get
	channel    string
	mirror     string // address of the folder with all releases; if it is empty, install.sh needs INSTALL_LIMPET_MIRROR
	aptKeyFile string // file with the secret key that signs the apt repository; if it is empty, the repository is not signed
	targets    []target
	// witnessOnly has the further architectures for which only the small build is made.
	witnessOnly []target
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("release: ")
	syscall.Umask(0o022) // the web server may run as another user, and must read the files
	r, err := parseFlags(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	if err := r.run(); err != nil {
		log.Fatal(err)
	}
}

func parseFlags(args []string) (release, error) {
	var r release
	var archs, seconds string
	f := flag.NewFlagSet("release", flag.ExitOnError)
	f.StringVar(&r.repo, "repo", "..", "`folder` with the source")
	f.StringVar(&r.out, "out", "../dist", "`folder` with all releases")
	f.StringVar(&r.version, "version", "", "version of the release, such as v0.2.0")
	f.StringVar(&r.commit, "commit", "", "hash of the commit, with -dirty if the source has changed since")
	f.StringVar(&seconds, "time", "", "time of the commit in seconds since 1970")
	f.StringVar(&r.channel, "channel", "stable", "channel of which this becomes the latest release")
	f.StringVar(&r.mirror, "mirror", "", "address of the folder with all releases, for install.sh, such as https://example.org/limpet")
	f.StringVar(&r.aptKeyFile, "apt-key", "", "`file` with the secret key that signs the apt repository, as gpg exports it")
	f.StringVar(&archs, "arch", "", "architectures to build, separated by commas (default: all)")
	_ = f.Parse(args) // ends the process on error
	at, err := strconv.ParseInt(seconds, 10, 64)
	r.time = time.Unix(at, 0).UTC()
	switch {
	case f.NArg() > 0:
		return r, fmt.Errorf("there is no argument %q; flags only", f.Arg(0))
	case !versionPattern.MatchString(r.version):
		return r, fmt.Errorf("the version is %q: it must be like v0.2.0, so that installers can compare versions; set it with make release VERSION=v0.2.0", r.version)
	case !commitPattern.MatchString(r.commit) || err != nil:
		return r, fmt.Errorf("the commit is %q, of the time %q: build in a git checkout, or name the commit of an unpacked archive with make release VERSION=… COMMIT=… SOURCE_DATE_EPOCH=…", r.commit, seconds)
	case r.mirror != "" && !mirrorPattern.MatchString(r.mirror):
		return r, fmt.Errorf("the mirror is %q: it must be like https://example.org/limpet, without / at the end", r.mirror)
	case !channelPattern.MatchString(r.channel):
		return r, fmt.Errorf("the channel is %q: it must be a file name of a-z, 0-9 and -", r.channel)
	}
	r.targets, r.witnessOnly, err = selectTargets(archs)
	return r, err
}

// run builds the release in a staging folder and renames that when it is complete. It writes the channel
// last, so that a channel never names a version that is missing.
func (r release) run() error {
	installer, err := os.ReadFile(filepath.Join(r.repo, "install.sh"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if installer, err = setMirror(installer, r.mirror); err != nil {
		return err
	}
	f, err := newStagingFolder(filepath.Join(r.out, "."+r.version+".new"))
	if err != nil {
		return err
	}
	defer f.discard()
	if err := r.writeFiles(f, installer); err != nil {
		return err
	}
	if err := f.finish(r.time); err != nil {
		return err
	}
	if err := f.publish(filepath.Join(r.out, r.version)); err != nil {
		return err
	}
	if err := r.writeRepository(); err != nil {
		return err
	}
	if installer != nil {
		if err := replaceFile(filepath.Join(r.out, "install.sh"), installer, 0o755); err != nil {
			return err
		}
	}
	return replaceFile(filepath.Join(r.out, "channels", r.channel), []byte(r.version+"\n"), 0o644)
}

// setMirror returns install.sh with the address of the mirror in it. Without a mirror it returns install.sh
// unchanged.
func setMirror(installer []byte, mirror string) ([]byte, error) {
	if installer == nil || mirror == "" {
		return installer, nil
	}
	line := []byte("MIRROR=${INSTALL_LIMPET_MIRROR:-}\n")
	if n := bytes.Count(installer, line); n != 1 {
		return nil, fmt.Errorf("install.sh has %d lines %q, want one, which gets the address of the mirror", n, line)
	}
	return bytes.Replace(installer, line, []byte("MIRROR=${INSTALL_LIMPET_MIRROR:-"+mirror+"}\n"), 1), nil
}

// writePrograms writes a program and its SBOM for each architecture.
func (r release) writePrograms(f stagingFolder, p program, archs []target) error {
	for _, t := range archs {
		if err := r.build(p, t, f.path(p.fileName(t))); err != nil {
			return err
		}
		if err := r.writeSBOM(f.path(p.fileName(t))); err != nil {
			return fmt.Errorf("SBOM of %s: %w", p.fileName(t), err)
		}
	}
	return nil
}

// writeFiles writes all files of the release except the hashes. installer may be nil.
func (r release) writeFiles(f stagingFolder, installer []byte) error {
	if err := r.writePrograms(f, wholeProgram, r.targets); err != nil {
		return err
	}
	if err := r.writePrograms(f, witnessProgram, slices.Concat(r.targets, r.witnessOnly)); err != nil {
		return err
	}
	if err := r.writePackages(f); err != nil {
		return err
	}
	if err := r.writeImageArchive(f, "limpet-oci.tar"); err != nil {
		return err
	}
	if err := r.writeChart(f.path("limpet-chart.tgz")); err != nil {
		return err
	}
	if err := writeImageEntries(f.path("limpet-image.tar"), r.time); err != nil {
		return err
	}

	for _, name := range []string{"deploy/Dockerfile", alertRules} {
		text, err := os.ReadFile(filepath.Join(r.repo, name))
		if err != nil {
			return err
		}
		if err := os.WriteFile(f.path(filepath.Base(name)), text, 0o644); err != nil {
			return err
		}
	}

	if installer == nil {
		return nil
	}
	return os.WriteFile(f.path("install.sh"), installer, 0o755)
}
