package systemd

import (
	"slices"
	"strings"
	"testing"
)

func someService() Service {
	return Service{
		Name: "limpet-b", Bin: "/opt/bin/limpet", Config: "/etc/limpet-b/config.yaml", Data: "/mnt/card/limpet",
		User: "limpet", UnitDir: "/etc/systemd/system", Writes: []string{"/mnt/card/limpet", "/mnt/log"},
	}
}

func TestFiles(t *testing.T) {
	for kind, wants := range map[string][]string{
		Unit: {
			"ExecStart=/opt/bin/limpet server --config-file /etc/limpet-b/config.yaml\n", "StateDirectory=limpet-b\n", "User=limpet\n",
			"\n\nStateDirectory=limpet-b\nStateDirectory=limpet-b.site\n", "PrivateUsers=yes\n",
			"ReadWritePaths=-/mnt/card/limpet\nReadWritePaths=-/mnt/log\n", "ProtectHome=yes\n",
		},
		OpenRC: {
			`command="/opt/bin/limpet"`, `command_args="server --config-file /etc/limpet-b/config.yaml"`,
			"The data directory is not created",
		},
		Uninstall:  {"name=limpet-b\n", "bin=/opt/bin/limpet\n", "data=/mnt/card/limpet\n", "unit_dir=/etc/systemd/system\n"},
		FilesUnit:  {"LIMPET_CONFIG_FILE=/etc/limpet-b/config.yaml\n", "ExecStart=/opt/bin/limpet backup send-files\n"},
		FilesTimer: {"PartOf=limpet-b.service\n"},
		Killall:    {`"/opt/bin/limpet"`},
	} {
		text, err := someService().File(kind)
		if err != nil {
			t.Fatalf("%s: %v", kind, err)
		}
		for _, want := range wants {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %q:\n%s", kind, want, text)
			}
		}
		if strings.Contains(text, "{{") || strings.Contains(text, "<no value>") {
			t.Errorf("%s has a placeholder without a value:\n%s", kind, text)
		}
	}
}

func TestWitnessFiles(t *testing.T) {
	s := someService()
	s.Witness, s.Config = true, "/etc/limpet-b/witness.env"
	for kind, want := range map[string]string{
		Unit:      "Group=limpet\nEnvironmentFile=/etc/limpet-b/witness.env\nExecStart=/opt/bin/limpet witness\n#",
		OpenRC:    `command_args="witness"`,
		Procd:     "procd_set_param command /opt/bin/limpet witness\n",
		Uninstall: "witness=true\n",
	} {
		if text, err := s.File(kind); err != nil || !strings.Contains(text, want) || strings.Contains(text, "server --config-file") {
			t.Errorf("%s: got %v, want %q and no server in\n%s", kind, err, want, text)
		}
	}
	// In an empty mount point, the witness would begin anew.
	if text, _ := s.File(OpenRC); strings.Contains(text, s.Data) {
		t.Errorf("OpenRC creates the data directory on another disk:\n%s", text)
	}
}

// limpet ignores the errors of these calls. A filter that refuses them silently switches off the pacing of writes, or
// the dropping of pages that the disk has failed to write.
func TestFiltersAllowCallsOfOtherProcessors(t *testing.T) {
	for _, kind := range []string{Unit, FilesUnit} {
		text, err := someService().File(kind)
		if err != nil {
			t.Fatal(err)
		}
		var allowed []string
		for line := range strings.Lines(text) {
			if calls, ok := strings.CutPrefix(line, "SystemCallFilter="); ok && !strings.HasPrefix(calls, "~") {
				allowed = append(allowed, strings.Fields(calls)...)
			}
		}
		for _, call := range []string{"arm_fadvise64_64", "arm_sync_file_range", "sync_file_range2"} {
			if !slices.Contains(allowed, call) {
				t.Errorf("%s allows %q, want also %s", kind, allowed, call)
			}
		}
	}
}

// TestAccess checks that a unit for the default settings only gets the permissions that other settings need.
func TestAccess(t *testing.T) {
	for _, c := range []struct {
		service Service
		want    string
	}{
		{Service{Writes: []string{"/mnt/card", "/mnt/log"}}, "[Service]\nReadWritePaths=-/mnt/card\nReadWritePaths=-/mnt/log\n"},
		{Service{Reads: []string{"/home/a/tls.crt"}}, "[Service]\nProtectHome=read-only\n"},
		{Service{SendsFiles: true}, "[Unit]\nWants=limpet-backup-files.timer\n[Service]\n"},
		{Service{LacksUserNamespaces: true}, "[Service]\nPrivateUsers=no\n"},
		{Service{Links: map[string]string{"limpet": "/home/ssd"}}, "[Service]\nStateDirectory=\n" +
			"StateDirectory=limpet.site\nReadWritePaths=-/var/lib/limpet\nProtectHome=read-only\n"},
		{Service{}, ""},
	} {
		s := c.service
		s.Name, s.Bin, s.Config, s.Data, s.User, s.UnitDir = "limpet", "/usr/bin/limpet", "/etc/limpet/config.yaml", "/var/lib/limpet", "limpet", "/etc"
		want := c.want
		if want != "" {
			want = "# limpet: written by limpet service from /etc/limpet/config.yaml\n" + want
		}
		if text, err := s.File(Access); err != nil || text != want {
			t.Errorf("%+v: got %q, %v, want %q", c.service, text, err, want)
		}
	}
}

// TestProtectHome checks that the service can read files in home directories.
func TestProtectHome(t *testing.T) {
	for want, set := range map[string]func(*Service){
		"ProtectHome=yes\n":       func(*Service) {},
		"ProtectHome=read-only\n": func(s *Service) { s.Reads = []string{"/home/a/tls.crt"} },
	} {
		s := someService()
		set(&s)
		if text, err := s.File(Unit); err != nil || !strings.Contains(text, want) {
			t.Errorf("got %v, want %q in\n%s", err, want, text)
		}
	}
}

// TestFilesRefuse checks that words with a special meaning to systemd or to a shell are refused.
func TestFilesRefuse(t *testing.T) {
	for _, c := range []struct {
		kind string
		set  func(*Service)
		want string
	}{
		{"upstart", func(*Service) {}, `unknown file "upstart" for a service`},
		{Procd, func(*Service) {}, "only run a witness"},
		{Unit, func(s *Service) { s.Data = "/a b" }, `"/a b" cannot be used in a file for a service`},
		{Uninstall, func(s *Service) { s.Data = "/a;rm -rf /" }, "cannot be used"},
		{Killall, func(s *Service) { s.Bin = "/$(reboot)" }, "cannot be used"},
		{Unit, func(s *Service) { s.Writes = []string{"/a\nUser=root"} }, "cannot be used"},
		{Unit, func(s *Service) { s.Name = "" }, "cannot be used"},
		{OpenRC, func(s *Service) { s.Data = "default.limpet" }, `"default.limpet" does not begin with /`},
	} {
		s := someService()
		c.set(&s)
		if text, err := s.File(c.kind); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %q, %v, want %q", text, err, c.want)
		}
	}
}
