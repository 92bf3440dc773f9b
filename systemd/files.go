package systemd

import (
	"embed"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/template"
)

//go:embed limpet.service limpet-access.conf limpet.openrc limpet.logrotate limpet-uninstall.sh limpet-killall.sh
//go:embed limpet-backup-files.service limpet-backup-files.timer limpet.procd
var templates embed.FS

// Kinds of files that Service.File makes.
const (
	Unit      = "systemd"
	Access    = "access" // a unit's additional permissions that the configuration file needs
	OpenRC    = "openrc"
	Procd     = "procd"     // for a witness on OpenWrt
	Logrotate = "logrotate" // for the log file with OpenRC
	Uninstall = "uninstall"
	Killall   = "killall"

	FilesUnit  = "files-unit"  // runs limpet backup send-files as root
	FilesTimer = "files-timer" // starts that unit
)

// Kinds returns all kinds of files.
func Kinds() []string {
	return []string{Unit, Access, FilesUnit, FilesTimer, OpenRC, Procd, Logrotate, Uninstall, Killall}
}

// files has the names of the templates by kind.
var files = map[string]string{
	Unit: "limpet.service", Access: "limpet-access.conf", OpenRC: "limpet.openrc", Logrotate: "limpet.logrotate", Uninstall: "limpet-uninstall.sh", Killall: "limpet-killall.sh",
	FilesUnit: "limpet-backup-files.service", FilesTimer: "limpet-backup-files.timer", Procd: "limpet.procd",
}

// ExitRemoved is the exit code of a member that was removed from its cluster. The service manager must not
// start it again.
const ExitRemoved = 3

// Service describes the service of a member or a witness. All paths are absolute.
type Service struct {
	Name    string   // limpet or limpet-NAME
	Bin     string   // path of the program
	Config  string   // its configuration file
	Data    string   // its data directory
	User    string   // user that runs the member
	UnitDir string   // folder with the units of systemd
	Writes  []string // other folders to which the member writes
	Reads   []string // files that the member reads

	SendsFiles bool // backup-include or k3s is set
	Witness    bool // the service runs a witness; Config has its variables

	// Links has the targets of those StateDirs that are symbolic links, by name. StateDirectory= refuses a link.
	Links               map[string]string
	LacksUserNamespaces bool // PrivateUsers= would fail
}

// safeWord matches words that need no quotes, neither in a unit nor in a shell.
var safeWord = regexp.MustCompile(`^[A-Za-z0-9/._@:+-]+$`)

// File returns the content of a file for the service. It returns an error if a name or path would need
// quotes.
func (s Service) File(kind string) (string, error) {
	name, ok := files[kind]
	if !ok {
		return "", fmt.Errorf("unknown file %q for a service: want one of %s", kind, strings.Join(Kinds(), ", "))
	}
	if kind == Procd && !s.Witness {
		return "", errors.New("procd can only run a witness: add --witness")
	}
	for _, word := range append([]string{s.Name, s.Bin, s.Config, s.Data, s.User, s.UnitDir}, s.Writes...) {
		if !safeWord.MatchString(word) {
			return "", fmt.Errorf("%q cannot be used in a file for a service: use only letters, digits and /._@:+-", word)
		}
	}
	for _, path := range append([]string{s.Bin, s.Config, s.Data, s.UnitDir}, s.Writes...) {
		if !filepath.IsAbs(path) {
			return "", fmt.Errorf("a service needs absolute paths: %q does not begin with /", path)
		}
	}
	t, err := template.ParseFS(templates, name)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	err = t.Execute(&b, s)
	return b.String(), err
}

// ExitRemoved returns the constant ExitRemoved, for the templates.
func (s Service) ExitRemoved() int { return ExitRemoved }

// StateDirs returns the names of the directories in /var/lib that the service manager creates: all but the Links.
func (s Service) StateDirs() []string {
	names := []string{s.Name}
	if !s.Witness {
		names = append(names, s.Name+".site") // there a member remembers its cluster, in case its data is deleted
	}
	return slices.DeleteFunc(names, func(name string) bool { return s.Links[name] != "" })
}

// Home reports whether the service uses a file or folder that ProtectHome of systemd would hide.
func (s Service) Home() bool {
	paths := slices.Concat([]string{s.Bin, s.Config, s.Data}, s.Writes, s.Reads)
	for _, path := range slices.AppendSeq(paths, maps.Values(s.Links)) {
		for _, home := range []string{"/home/", "/root/", "/run/user/"} {
			if strings.HasPrefix(path, home) {
				return true
			}
		}
	}
	return false
}
