package settings

import (
	"path/filepath"
	"slices"
	"strings"

	"limpet/internal/finding"
	"limpet/internal/member/authmark"
	"limpet/internal/shell"
)

// HasClientPort reports whether clients can connect in another way than by socket files, which are only for their
// owner.
func HasClientPort(c *Config) bool {
	urls := slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs)
	return slices.ContainsFunc(urls, func(url string) bool { return !strings.HasPrefix(url, "unix") })
}

// AuthLostFinding says why a member serves no clients, how to turn authentication on, and how to serve without it.
// name is the member's name in the text.
func AuthLostFinding(c *Config, name string) finding.Finding {
	f := finding.AuthLost.New("Authentication is off in the new data, but may have been on before. So " + name +
		" serves no clients: each of them could read and change all keys.")
	file, _ := filepath.Abs(filepath.Join(c.DataDir, authmark.FileName)) // it fails only without a working directory
	if c.Service.Name == "" {
		f.Remedy = "To serve without authentication, delete " + file + ". To turn it on, see:"
		return f
	}

	closing := SetCommand(c.Service) + " --restart"
	opening := closing
	for _, flag := range FlagsOf(c) {
		if flag.Is(ListenURLs) && flag.Text() != "" {
			closing += " " + shell.Line("--"+flag.Name, "unix:///run/"+c.Service.Name+"/"+flag.Name)
			opening += " " + shell.Line("--"+flag.Name, flag.Text())
		}
	}

	f.Remedy = "To serve without authentication, run `sudo rm " + shell.Word(file) + " && sudo " +
		c.Service.command("start") + "` on that member's node. " +
		"To turn it on behind a closed port, run this there, and then add the other users:"
	// The user root may exist already. Each step is safe if another one has failed.
	const setPassword = "limpet etcdctl user add root || limpet etcdctl user passwd root"
	f.Command = closing + "; " + setPassword + "; limpet etcdctl auth enable; " + opening
	return f
}
