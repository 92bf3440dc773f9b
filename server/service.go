package server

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
