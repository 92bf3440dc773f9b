package change

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"limpet/cli/k3s"
)

// locator returns a function that says where this process finds the file that the service sees at a path. With
// BindPaths=, BindReadOnlyPaths= and credentials, the service sees other files than root; see systemd.exec(5). The unit
// decides, and not the running process, since a drop-in may be newer than that. s may be nil.
func (s *Service) locator(ctx context.Context) func(path string) string {
	if s == nil || s.isOpenRC {
		return func(path string) string { return path }
	}

	view := readView(s.Name, k3s.ServiceOptions(s.Name))
	return func(path string) string {
		if source := view.source(path); source != "" {
			return source
		}
		return "/proc/" + property(ctx, s.Name, "MainPID") + "/root" + path
	}
}

// serviceView has the files and directories that systemd shows to a service in other places.
type serviceView struct {
	binds          map[string]string // sources by their destinations
	credentials    map[string]string // sources by their IDs
	credentialsDir string
}

// readView takes the options of a unit's section Service, each as KEY=VALUE.
func readView(name string, options []string) serviceView {
	v := serviceView{
		binds: map[string]string{}, credentials: map[string]string{},
		credentialsDir: "/run/credentials/" + name + ".service/",
	}
	for _, option := range options {
		switch key, value, _ := strings.Cut(option, "="); key {
		case "BindPaths", "BindReadOnlyPaths":
			v.addBinds(value)
		case "LoadCredential":
			if value == "" {
				clear(v.credentials)
			}
			id, source, _ := strings.Cut(value, ":")
			v.credentials[id] = source
		}
	}
	return v
}

// addBinds adds a list of SOURCE[:DESTINATION[:OPTIONS]]. An empty list removes the earlier ones.
func (v serviceView) addBinds(list string) {
	if list == "" {
		clear(v.binds)
	}
	for bind := range strings.FieldsSeq(strings.ReplaceAll(list, `"`, "")) {
		bind, isOptional := strings.CutPrefix(bind, "-")
		parts := strings.Split(bind, ":")
		isSkipped := isOptional && !exists(parts[0])
		if len(parts) > 1 && !isSkipped {
			v.binds[filepath.Clean(parts[1])] = parts[0]
		}
	}
}

// source returns the file that the service gets at path. It returns "" if only systemd can read or find that file, as
// with an encrypted credential.
func (v serviceView) source(path string) string {
	if id, isCredential := strings.CutPrefix(path, v.credentialsDir); isCredential {
		return v.credential(id)
	}

	for dir := filepath.Clean(path); filepath.IsAbs(dir) && dir != "/"; dir = filepath.Dir(dir) {
		source, isBound := v.binds[dir]
		if isBound && !filepath.IsAbs(source) { // it begins with a specifier
			return ""
		}
		if isBound {
			return source + strings.TrimPrefix(filepath.Clean(path), dir)
		}
	}
	return path
}

// credential is source for the credential with this ID.
func (v serviceView) credential(id string) string {
	source := v.credentials[id]
	info, err := os.Stat(source)
	isFileOrMissing := err != nil || info.Mode().IsRegular()
	if filepath.IsAbs(source) && isFileOrMissing {
		return source
	}

	for dirID, dir := range v.credentials { // a file of a directory has the ID DIRID_NAME
		name, isInDir := strings.CutPrefix(id, dirID+"_")
		if file := filepath.Join(dir, name); isInDir && filepath.IsAbs(dir) && exists(file) {
			return file
		}
	}
	return ""
}
