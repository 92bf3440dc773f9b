package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/apk" // these imports register the formats
	_ "github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

// packageFormats are the kinds of packages. Each is also the extension of their files.
var packageFormats = []string{"deb", "rpm", "apk"}

const (
	packagedProgram = "/usr/bin/limpet"
	packagedConfig  = "/etc/limpet/config.yaml"
	packagedData    = "/var/lib/limpet"
	// serviceUser is the user that the service runs as. The scripts of the packages create it, as install.sh
	// does.
	serviceUser = "limpet"
)

// packageFiles is a folder with the files of the packages, except the program. The paths in it are those on
// the machine. Files that only one format has are in a folder named after the format.
type packageFiles string

func (p packageFiles) path(elem ...string) string {
	return filepath.Join(append([]string{string(p)}, elem...)...)
}

// writePackages writes a package of each format for each architecture.
func (r release) writePackages(f stagingFolder) error {
	dir, err := os.MkdirTemp("", "limpet-packages-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	p := packageFiles(dir)
	if err := r.preparePackageFiles(p, f); err != nil {
		return err
	}
	for _, t := range r.targets {
		for _, format := range packageFormats {
			if err := r.writePackage(p, t, format, f); err != nil {
				return fmt.Errorf("%s.%s: %w", t.fileName(), format, err)
			}
		}
	}
	return nil
}

// needrestartFile keeps needrestart from restarting the services.
const needrestartFile = "/etc/needrestart/conf.d/limpet.conf"

// preparePackageFiles writes the files that packages have in addition to the program. Settings and scripts
// are copied from deploy/packages, and the program prints the others.
func (r release) preparePackageFiles(p packageFiles, f stagingFolder) error {
	source := filepath.Join(r.repo, "deploy", "packages")
	copies := map[string]string{
		"LICENSE":                    filepath.Join(r.repo, "LICENSE"),
		packagedConfig:               filepath.Join(source, "config.yaml"),
		"usr/lib/limpet/config.yaml": filepath.Join(source, "config.yaml"),
		"usr/lib/limpet/prepare":     filepath.Join(source, "prepare.sh"),

		"deb" + needrestartFile:        filepath.Join(source, "needrestart.conf"),
		"usr/share/limpet/alerts.yaml": filepath.Join(r.repo, alertRules),
	}
	for _, format := range packageFormats {
		scripts, err := os.ReadDir(filepath.Join(source, format))
		if err != nil {
			return err
		}
		for _, script := range scripts {
			copies[filepath.Join(format, "scripts", script.Name())] = filepath.Join(source, format, script.Name())
		}
	}
	for to, from := range copies {
		text, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		if err := r.writePackageFile(p, to, text); err != nil {
			return err
		}
	}

	program, err := r.nativeProgram(p, f)
	if err != nil {
		return err
	}
	service := []string{"service", "--root-dir", string(p), "--bin", packagedProgram}
	witness := []string{"service", "--root-dir", string(p), "--bin", packagedProgram, "--witness"}
	for to, args := range map[string][]string{
		"usr/share/bash-completion/completions/limpet":    {"completion", "bash"},
		"usr/share/fish/vendor_completions.d/limpet.fish": {"completion", "fish"},
		"deb/usr/share/zsh/vendor-completions/_limpet":    {"completion", "zsh"},
		"rpm/usr/share/zsh/site-functions/_limpet":        {"completion", "zsh"},
		"apk/usr/share/zsh/site-functions/_limpet":        {"completion", "zsh"},
		"deb/usr/lib/systemd/system/limpet.service":       append(service, "systemd"),
		"rpm/usr/lib/systemd/system/limpet.service":       append(service, "systemd"),
		"apk/etc/init.d/limpet":                           append(service, "openrc"),
		"apk/etc/logrotate.d/limpet":                      append(service, "logrotate"),

		"deb/usr/lib/systemd/system/limpet-witness.service": append(witness, "systemd"),
		"rpm/usr/lib/systemd/system/limpet-witness.service": append(witness, "systemd"),
		"apk/etc/init.d/limpet-witness":                     append(witness, "openrc"),
		"apk/etc/logrotate.d/limpet-witness":                append(witness, "logrotate"),

		"deb/usr/lib/systemd/system/limpet-backup-files.service": append(service, "files-unit"),
		"deb/usr/lib/systemd/system/limpet-backup-files.timer":   append(service, "files-timer"),
		"rpm/usr/lib/systemd/system/limpet-backup-files.service": append(service, "files-unit"),
		"rpm/usr/lib/systemd/system/limpet-backup-files.timer":   append(service, "files-timer"),
	} {
		text, err := commandOutput(program, args...)
		if err != nil {
			return err
		}
		if err := r.writePackageFile(p, to, text); err != nil {
			return err
		}
	}
	return r.writeManPages(p, program)
}

// writePackageFile writes a file with the time of the commit, since some formats store the time of scripts.
func (r release) writePackageFile(p packageFiles, name string, text []byte) error {
	file := p.path(name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(file, text, 0o644); err != nil {
		return err
	}
	return os.Chtimes(file, r.time, r.time)
}

// nativeProgram returns the path of a limpet of this release that runs on this machine. It builds one if the
// release has none.
func (r release) nativeProgram(p packageFiles, f stagingFolder) (string, error) {
	for _, t := range targets {
		if t.env[0] != "GOARCH="+runtime.GOARCH {
			continue
		}
		if _, err := os.Stat(f.path(t.fileName())); err == nil {
			return f.path(t.fileName()), nil
		}
		return p.path("limpet"), r.build(wholeProgram, t, p.path("limpet"))
	}
	return "", fmt.Errorf("making packages needs a limpet that runs on this machine, but none is built for %s", runtime.GOARCH)
}

// commandOutput runs a program without the user's environment variables and returns its output.
func commandOutput(program string, args ...string) ([]byte, error) {
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stderr = []string{"LC_ALL=C"}, os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmd, err)
	}
	return text, nil
}

func (r release) writeManPages(p packageFiles, program string) error {
	dir, err := os.MkdirTemp(string(p), "man-")
	if err != nil {
		return err
	}
	if _, err := commandOutput(program, "man", "--dir", dir); err != nil {
		return err
	}
	pages, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, page := range pages {
		text, err := os.ReadFile(filepath.Join(dir, page.Name()))
		if err != nil {
			return err
		}
		if text, err = gzipData(text); err != nil {
			return err
		}
		if err := r.writePackageFile(p, "usr/share/man/man1/"+page.Name()+".gz", text); err != nil {
			return err
		}
	}
	return os.RemoveAll(dir)
}

// gzipData compresses data as gzip -n -9 does, without name and time.
func gzipData(data []byte) ([]byte, error) { return gzipAtLevel(data, gzip.BestCompression) }

func gzipAtLevel(data []byte, level int) ([]byte, error) {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, level)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(data); err != nil {
		return nil, err
	}
	err = w.Close()
	return b.Bytes(), err
}

// writePackage writes one package next to the binary, with the same name and the format as extension.
func (r release) writePackage(p packageFiles, t target, format string, f stagingFolder) error {
	contents, err := p.contents(format)
	if err != nil {
		return err
	}
	info := &nfpm.Info{
		Name: "limpet", Arch: t.packageArch(), Platform: "linux", Version: packageVersion(r.version, format), VersionSchema: "none",
		Section: "database", Priority: "optional", License: "Apache-2.0", Maintainer: "limpet <root@localhost>",
		Description: "small, replicated, etcd-compatible key-value store\n" +
			"limpet keeps the state of a small cluster. etcdctl, the clients of etcd and\n" +
			"Kubernetes talk to it as they talk to etcd.",
		MTime: r.time, DisableGlobbing: true,
	}
	info.Contents = append(contents, &files.Content{
		Source: f.path(t.fileName()), Destination: packagedProgram, FileInfo: &files.ContentFileInfo{Mode: 0o755},
	})
	scripts := func(name string) string { return p.path(format, "scripts", name) }
	switch format {
	case "deb":
		info.Scripts = nfpm.Scripts{PreInstall: scripts("preinst"), PostInstall: scripts("postinst"), PreRemove: scripts("prerm"), PostRemove: scripts("postrm")}
		info.Deb.Predepends = []string{"passwd"} // preinst creates the user that owns the data folder
	case "rpm":
		info.Scripts = nfpm.Scripts{PreInstall: scripts("pre"), PostInstall: scripts("post"), PreRemove: scripts("preun"), PostRemove: scripts("postun")}
		info.Depends = []string{"systemd", "/usr/sbin/useradd"}
		info.RPM.BuildHost = "localhost"
		info.RPM.Compression = "gzip:8" // the default, 9, takes several times as long
	case "apk":
		info.Scripts = nfpm.Scripts{PreInstall: scripts("pre-install"), PostInstall: scripts("post-install"), PreRemove: scripts("pre-deinstall")}
		info.Description, _, _ = strings.Cut(info.Description, "\n") // .PKGINFO has one line for each field
		info.APK.Scripts.PostUpgrade = scripts("post-upgrade")
		info.Depends = []string{"openrc"}
	}
	packager, err := nfpm.Get(format)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := packager.Package(nfpm.WithDefaults(info), &b); err != nil {
		return err
	}
	return os.WriteFile(f.path(t.fileName()+"."+format), b.Bytes(), 0o644)
}

// contents returns the files of a package, except the program.
func (p packageFiles) contents(format string) (files.Contents, error) {
	license := "/usr/share/licenses/limpet/LICENSE"
	if format == "deb" {
		license = "/usr/share/doc/limpet/copyright"
	}
	contents := files.Contents{
		{Source: p.path("LICENSE"), Destination: license, FileInfo: &files.ContentFileInfo{Mode: 0o644}},
		{Destination: packagedData, Type: files.TypeDir, FileInfo: &files.ContentFileInfo{Owner: serviceUser, Group: serviceUser, Mode: 0o700}},
	}
	// rpm removes only the folders that are listed.
	for _, dir := range []string{path.Dir(packagedConfig), "/usr/lib/limpet", "/usr/share/limpet"} {
		contents = append(contents, &files.Content{Destination: dir, Type: files.TypeDir, FileInfo: &files.ContentFileInfo{Mode: 0o755}})
	}
	for _, root := range []string{p.path(), p.path(format)} {
		for _, top := range []string{"etc", "usr"} {
			err := filepath.WalkDir(filepath.Join(root, top), func(file string, d fs.DirEntry, err error) error {
				if os.IsNotExist(err) {
					return nil
				} else if err != nil || d.IsDir() {
					return err
				}
				c := &files.Content{Source: file, Destination: strings.TrimPrefix(file, root), FileInfo: &files.ContentFileInfo{Mode: 0o644}}
				switch {
				case c.Destination == packagedConfig, c.Destination == needrestartFile:
					c.Type = files.TypeConfigNoReplace
				case c.Destination == "/usr/lib/limpet/prepare", strings.HasPrefix(c.Destination, "/etc/init.d/"):
					c.FileInfo.Mode = 0o755
				}
				contents = append(contents, c)
				return nil
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return contents, nil
}

// packageArch returns the architecture in the spelling of nfpm, which converts it to that of each format.
func (t target) packageArch() string {
	return strings.Replace(t.name, "armv", "arm", 1)
}

var (
	// versionPartsPattern matches the parts of a version: numbers, pre-release, number of commits since then,
	// hash of the last one, and -dirty if the source had changes. limpet version --newer-than reads versions
	// in the same way.
	versionPartsPattern = regexp.MustCompile(`^v(\d+\.\d+\.\d+)(?:-(.+?))??(?:-(\d+)-g([0-9a-f]{7,}))?(-dirty)?$`)
	// alpinePreReleasePattern matches the names of pre-releases that apk knows.
	alpinePreReleasePattern = regexp.MustCompile(`^(alpha|beta|pre|rc)[.-]?(\d*)$`)
	// commitTimePattern matches the start of the pre-release in the version of a commit without any tag.
	commitTimePattern = regexp.MustCompile(`^(?:dev\.)?(\d{8})(\d{6})-`)
	lastNumberPattern = regexp.MustCompile(`\d{1,9}$`)
)

// packageVersion converts a version so that the package manager orders versions as limpet does: 1.2.3-rc.1 is
// older than 1.2.3, and 1.2.3-4-gHASH, which is four commits later, is newer.
func packageVersion(version, format string) string {
	parts := versionPartsPattern.FindStringSubmatch(version)
	if parts == nil {
		return strings.TrimPrefix(version, "v") // not reached: parseFlags refuses such versions
	}
	numbers, preRelease, commits, sha, dirty := parts[1], parts[2], parts[3], parts[4], parts[5] != ""
	if format == "apk" {
		return numbers + alpineSuffix(preRelease, commits)
	}
	if preRelease != "" {
		numbers += "~" + strings.ReplaceAll(preRelease, "-", ".")
	}
	if commits != "" {
		numbers += "+" + commits + ".g" + sha
	}
	if dirty {
		numbers += "+dirty"
	}
	return numbers
}

// alpineSuffix returns the pre-release and the number of commits in the form that apk allows.
func alpineSuffix(preRelease, commits string) string {
	suffix := ""
	if word := alpinePreReleasePattern.FindStringSubmatch(preRelease); word != nil {
		suffix = "_" + word[1] + word[2]
	} else if commitTime := commitTimePattern.FindStringSubmatch(preRelease); commitTime != nil {
		suffix = "_pre" + commitTime[1] + "_p" + commitTime[2] // two numbers, since apk's have only 32 bits
	} else if preRelease != "" {
		suffix = "_alpha" + lastNumberPattern.FindString(preRelease)
	}
	if commits != "" {
		suffix += "_p" + commits
	}
	return suffix
}
