package change

import (
	"cmp"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"limpet/cli/k3s"
	"limpet/cli/serverflags"
	"limpet/cluster/report"
	"limpet/internal/localnet"
	"limpet/internal/shell"
	"limpet/server/settings"
)

// defaultUserID is the ID that install.sh gives to the service's user.
const defaultUserID = 800

// HiddenToken stands for the token in a command that must show no secret.
const HiddenToken = "TOKEN"

// JoinCommand returns the command that installs a further member of the running cluster with the report r. With
// forK3s, it has --k3s even if this member lacks that setting.
func (c *Change) JoinCommand(r *report.Report, token string, forK3s bool) shell.Command {
	joining := *c
	joining.old.BootstrapExpect = 0
	joining.old.K3s = c.old.K3s || forK3s
	joining.old.Backup.Place = cmp.Or(settings.ClusterBackupFlags(r)["backup"], c.old.Backup.Place)

	flags, _ := joining.nextBoardFlags()
	return c.withSecrets(shell.New("sh", "install.sh").With(flags...), token)
}

// withSecrets adds the token and the webhook's URL as variables, which no process list shows. If the token is hidden,
// or the URL cannot be read, the user must set the URL first.
func (c *Change) withSecrets(command shell.Command, token string) shell.Command {
	const webhook = "LIMPET_NOTIFY_URL"
	command = command.Set("LIMPET_TOKEN", shell.Literal(token))

	url, err := c.old.WebhookURL()
	switch {
	case url == "" && err == nil:
		return command
	case token == HiddenToken || err != nil:
		return command.Set(webhook, shell.FromVariable(webhook))
	}
	return command.Set(webhook, shell.Literal(url))
}

// JoinSteps returns a sentence for each part of the cluster's settings that the command for the next node cannot carry.
func (c *Change) JoinSteps() (steps []string) {
	values := map[string]string{}
	for _, f := range c.old.CarriedFlags() {
		values[f.Name] = f.Text()
	}

	if files := slices.Sorted(maps.Keys(serverflags.KeyFiles(values))); len(files) > 0 {
		steps = append(steps, "Copy these files to the same paths on the new node: "+shell.Line(files...)+
			". A certificate must be valid for that node, and the user limpet must be able to read the files.")
	}
	if values["peer-cert-allowed-cn"]+values["peer-cert-allowed-hostname"] != "" {
		steps = append(steps, "On each member and in the command below, --peer-cert-allowed-cn or "+
			"--peer-cert-allowed-hostname must also allow the new node's certificate.")
	}
	for _, f := range c.old.MissedFlags() {
		steps = append(steps, "The command lacks this node's --"+f.Name+". Give the new node its own value.")
	}
	return steps
}

// nextBoardFlags returns the flags of install.sh for the next board, and how many boards the cluster should have. They
// have no backup settings: the board gets those from its cluster, and a line may be run again after they have changed.
func (c *Change) nextBoardFlags() (flags []string, boards int) {
	flags, boards = []string{"--join", c.joinAddress()}, 3
	if c.old.BootstrapExpect > 1 && installer("RESTORE_FROM") == "" { // after a restore, the cluster exists already
		flags, boards = []string{"--bootstrap-expect", strconv.Itoa(c.old.BootstrapExpect)}, c.old.BootstrapExpect
		if c.old.ExpectWitness {
			flags = append(flags, "--expect-witness")
		}
		if len(c.old.Join) > 0 {
			flags = append(flags, "--join", strings.Join(c.old.Join, ","))
		}
	}
	if c.old.WitnessAddress != "" {
		flags = append(flags, "--witness-address", c.old.WitnessAddress)
	}

	hasK3s := installer("K3S") != "" || c.old.K3s
	flags = append(flags, c.clusterFlags(hasK3s)...)

	if place := c.old.Backup.Place; filepath.IsAbs(place) && writableForBackup(place) == place {
		flags = append(flags, "--allow-write", place)
	}
	if c.Owner != nil && c.Owner.UID != 0 && c.Owner.UID != defaultUserID { // a backup directory may come later
		flags = append(flags, "--user-id", strconv.Itoa(c.Owner.UID))
	}
	if hasK3s {
		flags = append(flags, "--k3s")
	}
	return flags, boards
}

// clusterFlags returns the cluster's settings as arguments, spelled as in the configuration file.
func (c *Change) clusterFlags(hasK3s bool) (flags []string) {
	stored := c.Flags()
	ofK3s, _ := k3s.MemberSettings(new(settings.DefaultConfig())) // the defaults are valid
	hasPortOfK3s := hasK3s && stored["listen-client-urls"] == ofK3s["listen-client-urls"] && c.old.AutoTLS

	// --k3s refuses a port that is open to other machines. So the next node gets only the port of k3s.
	_, refusal := k3s.MemberSettings(&c.old)
	omitsPorts := hasK3s && refusal != nil
	getsPortOfK3s := hasPortOfK3s || omitsPorts

	// Without client URLs, install.sh gives the next node the default port. The clients of an open cluster may have no
	// certificates, so its port must be named. So must a closed one: the next node may be installed already.
	if !hasK3s && slices.Equal(c.old.ListenClientURLs, settings.DefaultConfig().ListenClientURLs) {
		flags = append(flags, "--listen-client-urls", strings.Join(c.old.ListenClientURLs, ","))
	}

	for _, f := range c.old.CarriedFlags() {
		value := cmp.Or(stored[f.Name], f.Text()) // the file may have an older name of the flag
		if f.Is(settings.ListenURLs) {
			value = localnet.ForNextNode(value)
		}

		isOn, isSwitch := f.Value.(*bool)
		switch {
		case omitsPorts && f.Is(settings.ListenURLs) && f.Is(settings.OfCluster): // the client ports
		case getsPortOfK3s && ofK3s[f.Name] == value: // --k3s sets it
		case isSwitch && *isOn:
			flags = append(flags, "--"+f.Name)
		case isSwitch:
			flags = append(flags, "--"+f.Name+"=false")
		default:
			flags = append(flags, "--"+f.Name, value)
		}
	}
	return flags
}

// OwnHost returns the address at which other boards reach this one.
func (c *Change) OwnHost() string {
	limit, _ := localnet.ParseLimit(c.old.PeerInterfaces) // the settings were checked
	return localnet.New(nil, limit).OwnHost()
}

func (c *Change) joinAddress() string {
	host := c.OwnHost()
	if _, port, _ := net.SplitHostPort(c.old.GossipAddress); port != "" && port != settings.GossipPort {
		return net.JoinHostPort(host, port)
	}
	return host
}
