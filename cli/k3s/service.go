package k3s

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"limpet/internal/lazy"
	"limpet/internal/textfile"
)

// unitFolders are searched by systemd in this order.
var unitFolders = []string{
	"/etc/systemd/system", "/run/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system",
	"/lib/systemd/system",
}

// rootHome is the home directory of root for systemd, whatever /etc/passwd says.
const rootHome = "/root"

// service describes how systemd or OpenRC starts k3s. The zero value means that there is no such service.
type service struct {
	file     string // it has the command line
	program  string
	isAgent  bool
	flags    []setting
	env      map[string]setting
	envFiles []string // those that it reads if they exist
	err      error    // the command line is not understood
	wrapper  string   // the script that is the cause of err

	unit string // the main file of a systemd service
	// words follow "server", as the owner wrote them. Under systemd, their variables are not expanded.
	words []string
	// isPlain means that the unit runs k3s server directly, and that all users can read it.
	isPlain  bool
	programs []string // of ExecStart, ExecStartPre and the like
	options  []string // all of the section Service, as KEY=VALUE
}

// readService reads files only, so it also works for a service that is restored and was never loaded.
func readService(root, name string) service {
	s := service{env: map[string]setting{}}
	args := s.readCommand(root, name)
	if i := slices.IndexFunc(args, func(arg string) bool { return arg == "server" || arg == "agent" }); i > 0 {
		s.program, s.isAgent, s.flags = args[0], args[i] == "agent", parseFlags(args[i+1:], s.file)
		if s.unit == "" {
			s.words = args[i+1:]
		}
	} else if i := slices.IndexFunc(args, func(arg string) bool { return movesData(root + arg) }); i >= 0 {
		s.wrapper = root + args[i]
		s.err = fmt.Errorf("cannot determine the k3s flags: change %s to run k3s server directly", s.file)
	}
	return s
}

// ServiceCommand returns the command line and the variables with which systemd or OpenRC starts a service. The
// service need not be that of k3s.
func ServiceCommand(name string) (args []string, variables map[string]string) {
	s := service{env: map[string]setting{}}
	args = s.readCommand("", name)

	variables = map[string]string{}
	for name, variable := range s.env {
		variables[name] = variable.value
	}
	return args, variables
}

// ServiceOptions returns the section Service of any unit and its drop-ins, as KEY=VALUE, in systemd's order.
func ServiceOptions(name string) []string {
	s := service{env: map[string]setting{}}
	s.readUnit("", name)
	return s.options
}

// readCommand returns the command line of a unit, or else of a script.
func (s *service) readCommand(root, name string) []string {
	args := s.readUnit(root, name)
	if s.file == "" {
		args = s.readScript(root, name)
	}
	if len(args) == 3 && strings.HasSuffix(args[0], "sh") { // sh -c COMMAND
		args = splitWords(os.Expand(args[2], s.variable))
	}
	return args
}

// findRenamedServer returns the first service k3s-NAME that runs a server, as INSTALL_K3S_NAME makes it.
func findRenamedServer(root string) service {
	for _, folder := range append([]string{"/etc/init.d"}, unitFolders...) {
		files, _ := filepath.Glob(root + folder + "/k3s-*")
		for _, file := range files {
			s := readService(root, strings.TrimSuffix(filepath.Base(file), ".service"))
			if strings.Contains(filepath.Base(s.program), "k3s") && !s.isAgent {
				return s
			}
			if mayStartServer(s.wrapper) {
				s.err = fmt.Errorf("%w; if it runs no k3s server, give it a name that does not begin with k3s-", s.err)
				return s
			}
		}
	}
	return service{}
}

var dataSetting = lazy.Regexp(`--data-dir|--config\b|--datastore-|server.*\s-[cd]\b|` +
	`K3S_(DATA_DIR|DATASTORE_ENDPOINT|CONFIG_FILE)`)

// movesData reports whether a file is a script that may decide where k3s has its data.
func movesData(file string) bool {
	text, _ := textfile.Read(file)
	return bytes.HasPrefix(text, []byte("#!")) && dataSetting().Match(text)
}

// serverCommand matches the word server after k3s, or before a flag or a variable: k3s may be in a variable, too.
var serverCommand = lazy.Regexp(`(?i)k3s\S*[\s\\]+server([^\w/=.:@-]|$)|[\s"'(]server["']?[\s\\]+["']?[-$]`)

// scriptProse matches the comments and the messages of a script.
var scriptProse = lazy.Regexp(`(?m)(^|\s)(#.*|(echo|logger|printf)[ \t][^;&|\n]*)`)

// mayStartServer reports whether a script seems to run k3s server. A service k3s-NAME may also be an agent, or a
// backup job. It cannot see a role that comes from a variable.
func mayStartServer(script string) bool {
	text, _ := textfile.Read(script)
	return serverCommand().Match(scriptProse().ReplaceAll(text, nil))
}

// isInstalled is false for a service that was restored without its program.
func (s *service) isInstalled() bool {
	_, err := exec.LookPath(s.program)
	return s.file != "" && (err == nil || !filepath.IsAbs(s.program))
}

// configFile returns "" for the default. Unlike with other flags, the variable wins, and then the first value.
func (s *service) configFile() string {
	file := s.variable("K3S_CONFIG_FILE")
	for _, flag := range s.flags {
		if flag.name == "config" {
			file = cmp.Or(file, flag.value)
		}
	}
	return file
}

func (s *service) variable(name string) string { return s.env[name].value }

// unitFiles returns a unit and its drop-ins, in the order in which systemd applies them.
func unitFiles(root, name string) (files []string) {
	dropIns := map[string]string{}
	for _, folder := range slices.Backward(unitFolders) {
		file := root + folder + "/" + name + ".service"
		if _, err := os.Stat(file); err == nil {
			files = []string{file}
		}
		found, _ := filepath.Glob(file + ".d/*.conf")
		for _, dropIn := range found {
			dropIns[filepath.Base(dropIn)] = dropIn
		}
	}
	if files == nil {
		return nil
	}
	for _, base := range slices.Sorted(maps.Keys(dropIns)) {
		files = append(files, dropIns[base])
	}
	return files
}

var (
	wordVariable  = lazy.Regexp(`^\$\w+$`)
	innerVariable = lazy.Regexp(`\$\{\w+\}`)
	commentLine   = lazy.Regexp(`(?m)^[ \t]*[#;].*\n?`)
	assignment    = lazy.Regexp(`(?m)^[ \t]*(\w+)[ \t]*=((?:\\\r?\n|.)*)`)
	// notService matches the parts of a unit in which systemd ignores the settings of a service.
	notService = lazy.Regexp(`(?ms)(\A|^[ \t]*\[(Unit|Install|X-.*?)\]).*?(^[ \t]*\[Service\]|\z)`)
	// variableLine matches NAME=VALUE in a file of variables. Quotes count only at the start of the value, and may span
	// lines. The groups are "export", the name, the quoted start, and the rest.
	variableLine = lazy.Regexp(`(?ms)^[ \t]*(export\s+)?(\w+)[ \t]*=((?:[ \t]*(?:` + quoted + `))*)((?:\\.|[^\n])*)`)
	escapedChar  = lazy.Regexp(`\\(?:\n|(.))`)
)

// readUnit returns the command line (systemd.service(5)). Files of variables win over Environment (systemd.exec(5)).
// go-systemd's parser does not fit: it misreads comments and CRLF within continued lines.
func (s *service) readUnit(root, name string) (args []string) {
	var command string
	host, _ := os.Hostname() // without it, no Node matches
	shortHost, _, _ := strings.Cut(host, ".")
	specifiers := strings.NewReplacer(
		"%N", name, "%p", name, "%n", name+".service", "%H", host, "%l", shortHost, "%h", rootHome, "%%", "%")
	for _, file := range unitFiles(root, name) {
		s.unit = cmp.Or(s.unit, file)
		data, _ := textfile.Read(file) // only root may read some of them
		options := notService().ReplaceAllString(commentLine().ReplaceAllString(string(data), ""), "")
		for _, option := range assignment().FindAllStringSubmatch(options, -1) {
			key, value := option[1], strings.TrimRight(strings.TrimSpace(option[2]), `\`)
			s.options = append(s.options, key+"="+specifiers.Replace(value))
			switch {
			case key == "ExecStart":
				s.file, command = file, strings.TrimLeft(value, "-+!")
			case strings.HasPrefix(key, "Exec"):
				s.programs = append(s.programs, programOf(splitWords(strings.TrimLeft(value, "-+!"))))
			case key == "User" && s.variable("HOME") == "": // only then systemd sets it; k3s needs root
				s.assign(file, []string{"HOME=" + rootHome})
			case key == "Environment" && value == "":
				maps.DeleteFunc(s.env, func(name string, _ setting) bool { return name != "HOME" })
			case key == "Environment":
				s.assign(file, splitWords(specifiers.Replace(value)))
			case key == "EnvironmentFile" && value == "":
				s.envFiles = nil
			case key == "EnvironmentFile":
				s.envFiles = append(s.envFiles, specifiers.Replace(strings.TrimPrefix(value, "-")))
			}
		}
	}
	s.readVariables(root)
	s.noteCommand(splitWords(command))
	for _, word := range splitWords(specifiers.Replace(command)) {
		if wordVariable().MatchString(word) {
			args = append(args, splitWords(s.variable(word[1:]))...)
			continue
		}
		expand := func(text string) string { return os.Expand(text, s.variable) }
		args = append(args, innerVariable().ReplaceAllStringFunc(word, expand))
	}
	return args
}

// programOf returns the program or the script that a command runs. Other arguments must not be restored: a command may
// test for a file to see that a disk is mounted.
func programOf(words []string) string {
	words = append(words, "", "")
	if name := filepath.Base(words[0]); name == "sh" || name == "bash" {
		return words[1]
	}
	return words[0]
}

// noteCommand keeps the words of ExecStart if k3s's installer can write them again, with the same meaning and for the
// same readers.
func (s *service) noteCommand(words []string) {
	s.programs = append(s.programs, programOf(words))
	info, err := os.Stat(s.unit)
	isPublic := err == nil && info.Mode()&0o004 != 0
	isDirect := len(words) > 1 && filepath.Base(words[0]) == "k3s" && words[1] == "server"
	s.isPlain = isPublic && isDirect && s.file == s.unit
	if s.isPlain {
		s.words = words[2:]
	}
}

// readScript returns the command line of an OpenRC service, as k3s's installer and Alpine write it.
func (s *service) readScript(root, name string) []string {
	file := root + "/etc/init.d/" + name
	data, err := textfile.Read(file)
	if err != nil {
		return nil
	}
	s.file, s.envFiles = file, []string{"/etc/conf.d/" + name, "/etc/rancher/k3s/" + name + ".env"}
	s.assign(file, splitWords(string(data)))
	s.readVariables(root)
	args := splitWords(os.Expand(s.variable("command")+" "+s.variable("command_args"), s.variable))
	return slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, ">") || arg == "2>&1" })
}

// readVariables reads the files of variables as systemd does (EnvironmentFile in systemd.exec(5)), or else as sh does.
// For systemd, a value has no comment, keeps its inner spaces and quotes, and does not count after "export".
func (s *service) readVariables(root string) {
	for _, file := range s.envFiles {
		data, _ := textfile.Read(root + file) // each is optional
		for _, found := range variableLine().FindAllStringSubmatch(string(data), -1) {
			export, name, start, rest := found[1], found[2], found[3], strings.TrimSpace(found[4])
			if s.unit == "" {
				s.assign(root+file, splitWords(found[0]))
			} else if export == "" {
				value := strings.Join(splitWords(start), "") + escapedChar().ReplaceAllString(rest, "$1")
				s.env[name] = setting{name, value, root + file}
			}
		}
	}
}

func (s *service) assign(file string, words []string) {
	for _, word := range words {
		if name, value, ok := strings.Cut(word, "="); ok {
			s.env[name] = setting{name, value, file}
		}
	}
}

const quoted = `(?s)'[^']*'|"(?:\\.|[^"\\])*"`

var (
	wordPart = lazy.Regexp(quoted + `|\\.`)
	word     = lazy.Regexp(`(?s)#[^\n]*|(?:` + quoted + `|\\.|\S)+`)
	escape   = lazy.Regexp("\\\\([\"\\\\$`])")
)

// splitWords removes quotes, comments and escaped line ends, as far as systemd and sh agree on them.
func splitWords(text string) (words []string) {
	unquote := func(part string) string {
		switch part[0] {
		case '\'':
			return part[1 : len(part)-1]
		case '"':
			return escape().ReplaceAllString(part[1:len(part)-1], "$1")
		}
		return part[1:]
	}
	for _, found := range word().FindAllString(strings.NewReplacer("\\\n", " ", "\\\r\n", " ").Replace(text), -1) {
		if found[0] != '#' {
			words = append(words, wordPart().ReplaceAllStringFunc(found, unquote))
		}
	}
	return words
}
