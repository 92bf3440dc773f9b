package settings

import (
	"fmt"

	"limpet/server/datadir"
)

// Service is the installed service that runs a member. Messages use it to name commands.
type Service struct {
	Name   string // "": the member was started in another way
	OpenRC bool   // false: systemd
}

// ConfigFile returns where install.sh and the packages put the settings of the service.
func (s Service) ConfigFile() string { return "/etc/" + s.Name + "/config.yaml" }

// command returns the command line that starts, stops or restarts the service.
func (s Service) command(verb string) string {
	if s.OpenRC {
		return "rc-service " + s.Name + " " + verb
	}
	return "systemctl " + verb + " " + s.Name
}

// StayAloneCommand returns a colon and the command that removes the settings about other members, or "" if no
// command is known.
func StayAloneCommand(c *Config) string {
	if c.Service.Name == "" || c.InitialCluster != "" {
		return ""
	}
	set := "limpet config set"
	if c.Service.Name != "limpet" {
		set += " --file " + c.Service.ConfigFile()
	}
	if c.BootstrapExpect > 1 {
		set += " --unset bootstrap-expect"
	}
	if len(c.Join) > 0 {
		set += " --unset join"
	}
	if c.Discover {
		set += " --unset discover"
	}
	return fmt.Sprintf(": `%s && %s`", set, c.Service.command("restart"))
}

// GiveUpSteps returns how to set the data of a cluster aside. It returns a command only for the service's own
// data directory: another one may be a mount point, and the service may not be allowed to create it again.
func GiveUpSteps(c *Config, clusterID uint64) string {
	if c.Service.Name == "" || c.DataDir != "/var/lib/"+c.Service.Name {
		return fmt.Sprintf("stop limpet, move %s away, and start limpet again", c.DataDir)
	}
	return fmt.Sprintf("run `%s && mv %s %s.%.6s && %s`", c.Service.command("stop"), c.DataDir, c.DataDir, datadir.FormatID(clusterID), c.Service.command("start"))
}
