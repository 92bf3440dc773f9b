package k3s

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"limpet/safefile"
	"limpet/textfile"
)

// envFiles returns the file of variables that k3s's installer overwrites, and one that it leaves alone. A line of the
// latter begins with export.
func envFiles(root string) (overwritten, kept, export string) {
	if _, err := os.Stat(root + "/sbin/openrc-run"); err == nil { // as k3s's installer decides
		return root + "/etc/rancher/k3s/k3s.env", root + "/etc/conf.d/k3s", "export "
	}
	return root + "/etc/systemd/system/k3s.service.env", root + "/etc/default/k3s", ""
}

// KeepVariables copies restored variables to where k3s's installer does not delete them. The install line cannot have
// them: some are secrets, and the installer drops most names. It returns the file if it has changed one.
func KeepVariables() (file string, err error) {
	root, _ := systemRoot()
	_, file, export := envFiles(root)
	old, err := os.ReadFile(file)
	added := ""
	for _, variable := range replacedVariables(root) {
		line := export + variable + "\n"
		if !strings.HasPrefix(variable, "K3S_TOKEN") && !strings.Contains(string(old), "\n"+line) {
			added += line
		}
	}
	if added == "" {
		return "", nil
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	return file, replaceKeepingMode(file, string(old)+"\n"+added, 0o600)
}

// inQuotes escapes what systemd and sh treat specially between double quotes.
var inQuotes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`")

// replacedVariables returns the assignments that k3s would lose when its installer writes the service anew: those in
// the unit, and in the files that only the old unit reads.
func replacedVariables(root string) (assignments []string) {
	s := readService(root, "k3s")
	for _, name := range slices.Sorted(maps.Keys(s.env)) {
		if v := s.env[name]; strings.HasSuffix(v.file, ".service") {
			assignments = append(assignments, name+`="`+inQuotes.Replace(v.value)+`"`)
		}
	}
	overwritten, kept, _ := envFiles(root)
	files := []string{overwritten} // a backup up to v0.4.0 has this file, but no unit
	for _, file := range s.envFiles {
		if file = root + file; file != overwritten && file != kept && file != root+"/etc/sysconfig/k3s" {
			files = append(files, file)
		}
	}
	for _, file := range files {
		text, _ := textfile.Read(file) // each is optional
		for _, found := range assignment.FindAllStringSubmatch(string(text), -1) {
			if used, ok := s.env[found[1]]; !ok || used.file == file {
				assignments = append(assignments, found[1]+"="+found[2])
			}
		}
	}
	return assignments
}

// SetLeaseVariables adds leaseVariables to the environment of k3s's service, or removes them. It does not use the
// file k3s.service.env, which k3s's installer overwrites. If the user has set or changed one of the variables, it
// changes none, since the result could keep k3s from starting.
func SetLeaseVariables(add bool) (warnings []string, err error) {
	root, isUsual := systemRoot()
	if !isUsual {
		return LeaseAdvice(add), nil
	}
	_, file, export := envFiles(root)
	block := strings.ReplaceAll(leaseVariables, "\nCATTLE", "\n"+export+"CATTLE")
	old, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	own := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(block), "\n", `[ \t]*(\r?\n|$)`))
	text := own.ReplaceAllString(string(old), "")
	if other := fileWithLeaseVariables(root, file, text); other != "" {
		warnings = []string{other + " has your own CATTLE_ELECTION_ settings; they were not changed. With several " +
			"servers, a long lease delays failover"}
	} else if add && text != "" {
		text = strings.TrimSuffix(text, "\n") + "\n" + block
	} else if add {
		text = block
	}
	if text == string(old) {
		return warnings, nil
	}
	return warnings, replaceKeepingMode(file, text, os.ModePerm)
}

// fileWithLeaseVariables returns the first file of k3s's environment that sets such a variable, or "". text stands
// for the content of file.
func fileWithLeaseVariables(root, file, text string) string {
	variable := regexp.MustCompile(`(?m)^[^#\n]*CATTLE_ELECTION_`)
	if variable.MatchString(text) {
		return file
	}
	for _, name := range []string{"sysconfig/k3s", "systemd/system/k3s.service.env", "rancher/k3s/k3s.env"} {
		if data, _ := os.ReadFile(root + "/etc/" + name); variable.Match(data) { // each is optional
			return root + "/etc/" + name
		}
	}
	return ""
}

func replaceKeepingMode(file, text string, maxMode os.FileMode) error {
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}
	mode := os.FileMode(0o644)
	if info, err := os.Stat(file); err == nil {
		mode = info.Mode().Perm()
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return safefile.WriteFor(file, []byte(text), mode&maxMode, nil)
}
