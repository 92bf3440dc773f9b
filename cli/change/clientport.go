package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"limpet/cli/cmdline"
	"limpet/cli/k3s"
	"limpet/cli/program"
	"limpet/cli/serverflags"
	"limpet/server/offline"
	"limpet/server/settings"
)

// This file decides the client port of a new installation. The decision is stored as ordinary settings, and again in
// serverflags.PortFile. The defaults of limpet server stay those of etcd, so an upgrade changes no port.

// clientURLKeys are the settings with which the operator chooses the client port.
var clientURLKeys = []string{"listen-client-urls", "listen-client-http-urls", "advertise-client-urls"}

// defaultPort returns the settings of a new installation that names no client URLs: mutual TLS on loopback.
func defaultPort() map[string]string {
	cfg := settings.DefaultConfig()
	cfg.K3s = true                          // leaves only the settings of the port
	settings, _ := k3s.MemberSettings(&cfg) // the defaults are valid
	return settings
}

// hasDefaultPort reports whether the stored settings are those of defaultPort, as far as clients are concerned.
func (c *Change) hasDefaultPort() bool {
	isOnlyURL := c.Value("listen-client-urls") == defaultPort()["listen-client-urls"] &&
		len(c.old.ListenClientHTTPURLs) == 0
	hasOwnFiles := c.old.ClientTLS.Cert != "" || c.old.ClientTLS.TrustedCA != ""
	return isOnlyURL && c.old.AutoTLS && c.old.ClientTLS.ClientAuth && !hasOwnFiles
}

// dropStaleAdvertisedURL removes the advertised URL of defaultPort if the member no longer listens there.
func (c *Change) dropStaleAdvertisedURL() {
	const listen, advertise = "listen-client-urls", "advertise-client-urls"
	if !slices.Contains(c.named, listen) || slices.Contains(c.named, advertise) {
		return
	}

	url := defaultPort()[advertise]
	if c.Value(advertise) == url && !slices.Contains(cmdline.SplitList(c.Value(listen)), url) {
		c.Unset(advertise)
	}
}

// setDefaultPort adds the settings of defaultPort that the file lacks, unless it names other client URLs. The command
// for the next node names only a part of defaultPort.
func (c installation) setDefaultPort() error {
	given := c.Flags()
	isGiven := func(key string) bool { return given[key] != "" }
	isOther := func(key string) bool { return isGiven(key) && given[key] != defaultPort()[key] }
	isDefault := given["client-cert-auth"] == "true" && given["auto-tls"] == "true" &&
		!slices.ContainsFunc(clientURLKeys, isOther)
	if slices.ContainsFunc(clientURLKeys, isGiven) && !isDefault {
		return nil
	}
	if given["cert-file"] != "" && given["trusted-ca-file"] == "" { // every CA of the system could admit clients
		return errors.New("a new member requires client certificates, so --cert-file needs their CA: " +
			"give --trusted-ca-file, or choose the port yourself with --listen-client-urls")
	}

	settings := defaultPort()
	maps.DeleteFunc(settings, func(key, _ string) bool { return given[key] != "" })
	if given["cert-file"] != "" {
		delete(settings, "auto-tls")
	}
	if given["ui"] == "false" {
		delete(settings, "ui-address")
	}
	c.SetAll(settings)
	return nil
}

const portFileHead = "# These settings apply while the configuration file beside this one has no listen-client-urls.\n"

// writePortFile repeats the settings of a closed port on loopback in serverflags.PortFile.
func (c *Change) writePortFile() error {
	stored := c.Flags()
	if stored["listen-client-urls"] != defaultPort()["listen-client-urls"] || stored["client-cert-auth"] != "true" {
		return nil
	}

	text := portFileHead
	for _, key := range []string{"listen-client-urls", "advertise-client-urls", "auto-tls", "client-cert-auth"} {
		if stored[key] != "" {
			text += key + ": " + stored[key] + "\n"
		}
	}
	return program.WriteWithDirs(serverflags.PortFile(c.file), []byte(text), 0o644, nil)
}

// keepsPort reports whether clients expect the port that the existing settings give: after install.sh --restore-from,
// or if the member in the data has served clients without TLS, as before an uninstallation with --keep-data. Settings
// beside data prove nothing by themselves, since a tool may have written them anew.
func (c installation) keepsPort() bool {
	if c.before == nil {
		return false
	}

	isRestored := installer("RESTORE_FROM") != ""
	return isRestored || offline.WasOpen(cmp.Or(c.old.DataDir, c.dataDir()))
}

// closePort is install.sh's step that gives a new member its client port, and its settings for k3s. If k3s has data,
// limpet k3s setup adds the latter, and can undo that.
func (c installation) closePort() error {
	c.isNewNode = c.Service == nil || c.before == nil
	if !c.isNewNode || c.keepsPort() {
		return nil
	}
	if err := c.setDefaultPort(); err != nil {
		return err
	}

	if installer("K3S") == "" || c.before != nil || k3s.Installed().Source(k3s.Member{}).Kind != "" {
		return nil
	}
	_, next, _ := c.Read() // Apply reports the error
	settings, err := k3s.MemberSettings(&next)
	c.SetAll(settings)
	return err
}

// closePackagePort is closePort for the first installation of a package. It does not check whether the member can
// start: the operator may correct the settings later, and must not then start a member with an open port.
func (c installation) closePackagePort(ctx context.Context) error {
	if c.Value("data-dir") == "" { // the service cannot write to the default of limpet server
		c.Set("data-dir", c.defaultDataDir())
	}
	if installer("OWN_SETTINGS") != "" && c.keepsPort() {
		return c.Write(io.Discard, c.before)
	}

	if err := c.setDefaultPort(); err != nil {
		return err
	}
	if err := c.writePortFile(); err != nil {
		return err
	}
	if err := c.Write(io.Discard, c.before); err != nil {
		return err
	}

	_, c.old, _ = c.Read() // the service reports the error
	if c.hasDefaultPort() {
		c.say("limpet: %s", c.certificateSteps())
	}
	return c.checkKey(ctx, true)
}

const certificateSteps = `Clients need a certificate; sudo limpet has one. For a program or another etcdctl%[1]s:
    (umask 077; %[2]s cert client --cn app --out - >app.pem)
    %[2]s cert ca >ca.crt
    etcdctl --endpoints %[3]s --cacert ca.crt --cert app.pem --key app.pem endpoint health`

// certificateSteps says how a client gets through the default port.
func (c installation) certificateSteps() string {
	when := ""
	if installer("STARTED") == "" { // the first start stores the CA
		when = ", once limpet runs"
	}
	return fmt.Sprintf(certificateSteps, when, installer("SUDO")+installer("COMMAND"), c.Value("listen-client-urls"))
}
