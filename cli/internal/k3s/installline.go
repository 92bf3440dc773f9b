package k3s

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"

	"limpet/cli/internal/program"
	"limpet/textfile"
)

// InstallTokenFile has the k3s token for the install line, which therefore needs no secret. k3s's uninstaller
// deletes it.
const InstallTokenFile = "/etc/rancher/k3s/limpet-token"

// DerivedMark begins a k3s token that follows from limpet's.
const DerivedMark = "fromlimpet"

// ChosenToken returns the k3s token of this machine, or "" if another board can derive it from limpet's.
func (d Datastore) ChosenToken() string {
	prepared, _ := textfile.Read(InstallTokenFile) // it is optional
	token := strings.TrimSpace(cmp.Or(string(d.Token()), string(prepared)))
	if strings.Contains(token, DerivedMark) {
		return ""
	}
	return token
}

// Install says what an install line is for.
type Install struct {
	// AgentOf is the host of a server for an agent on another machine. It is empty for a server here.
	AgentOf string
	// Token is empty if it is not known. A server reads it from InstallTokenFile.
	Token        string
	ShowsSecrets bool
}

// These match the names of flags.
var (
	secretFlag = regexp.MustCompile(`^(agent-token|vpn-auth)$`)
	// setupFlag is replaced by limpet k3s setup, or has no effect with limpet.
	setupFlag = regexp.MustCompile(`^(token|token-file|server|url|cluster-(init|reset.*)|datastore-.*|etcd-.*)$`)
	// nodeFlag describes one machine.
	nodeFlag    = regexp.MustCompile(`^node-(name|label|.*-dns|external-ip)$`)
	addressFlag = regexp.MustCompile(`^(node-ip|(advertise|bind|apiserver-bind)-address)$`)
	k3sVariable = regexp.MustCompile(`^K3S_[A-Z_]+$`)
)

// InstallLine returns the command that installs k3s for the cluster in data, and what the user must know about it.
//
// A server gets the flags of this machine's service, if a restore has brought that back. Otherwise it gets those with
// which this machine, or else another server, has last started.
func (d Datastore) InstallLine(data Data, i Install) (line string, notes []string) {
	var model Server
	for n, s := range data.Servers {
		if n == 0 || s.Name == d.NodeName() {
			model = s
		}
	}
	words := []string{"curl -sSfL https://get.k3s.io |"}
	if strings.Contains(model.Version, "+k3s") {
		words = append(words, "INSTALL_K3S_VERSION="+program.ShellWord(model.Version))
	} else if len(data.Bootstrap) > 0 {
		notes = append(notes, "The cluster's k3s version is not known: set INSTALL_K3S_VERSION, and check the flags.")
	}
	// The shell refuses the line while a missing secret is not set.
	value := func(s setting) string {
		if s.value != maskedValue && (i.ShowsSecrets || !secretFlag.MatchString(s.name)) {
			return program.ShellWord(s.value)
		}
		notes = append(notes, fmt.Sprintf("First set the variable %s to the cluster's value.", variableOf(s.name)))
		if s.name == "agent-token" {
			notes = append(notes, "Another server has it in "+d.ServerFile(s.name)+".")
		}
		return `"${` + variableOf(s.name) + `:?}"`
	}
	if i.Token != "" && i.AgentOf == "" {
		words = append(words, "K3S_TOKEN_FILE="+InstallTokenFile)
	} else {
		words = append(words, "K3S_TOKEN="+value(setting{name: "token", value: cmp.Or(i.Token, maskedValue)}))
	}
	if i.AgentOf != "" {
		url := "https://" + net.JoinHostPort(i.AgentOf, cmp.Or(d.Value("https-listen-port"), "6443"))
		return strings.Join(append(words, "K3S_URL="+program.ShellWord(url), "sh -s - agent"), " "), notes
	}
	isReplaced := func(s setting) bool { return setupFlag.MatchString(s.name) }
	flags := slices.DeleteFunc(slices.Clone(d.service.flags), isReplaced)
	if d.service.file == "" {
		flags = slices.DeleteFunc(slices.Clone(model.flags), func(s setting) bool { return !d.inherits(model, s) })
		for _, name := range slices.Sorted(maps.Keys(model.env)) {
			flag := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, "K3S_"), "_", "-"))
			s := setting{name: flag, value: model.env[name]}
			if k3sVariable.MatchString(name) && flag != "data-dir" && d.inherits(model, s) { // k3s sets that one itself
				words = append(words, name+"="+value(s))
			}
		}
	}
	words = append(words, "sh -s - server")
	for _, s := range flags {
		if addressFlag.MatchString(s.name) && !isLocalHost(strings.Split(s.value, ",")[0]) {
			notes = append(notes, "Check --"+s.name+": this machine does not have that address.")
		}
		words = append(words, program.ShellWord("--"+s.name))
		if s.value != "true" {
			words[len(words)-1] += "=" + value(s)
		}
	}
	return strings.Join(words, " "), notes
}

// inherits reports whether this machine needs a setting of a server on its command line.
func (d Datastore) inherits(from Server, s setting) bool {
	own := d.list(s.name)
	switch {
	case setupFlag.MatchString(s.name), s.name == "config", s.name == "config-file", s.turnsElectionOff():
		return false
	case slices.Contains(own, s.value), s.value == maskedValue && len(own) > 0:
		return false
	case addressFlag.MatchString(s.name):
		return isLocalHost(strings.Split(s.value, ",")[0])
	}
	return !nodeFlag.MatchString(s.name) || from.Name == d.NodeName()
}
