package settings

import (
	"testing"
)

func TestCommandsForASoleMember(t *testing.T) {
	for _, c := range []struct {
		service           Service
		dir, stay, giveUp string
	}{
		{Service{}, "/var/lib/limpet", "", "stop limpet, move /var/lib/limpet away, and start limpet again"},
		{
			Service{Name: "limpet"}, "/mnt", ": `limpet config set --unset join && systemctl restart limpet`",
			"stop limpet, move /mnt away, and start limpet again",
		},
		{
			Service{Name: "b", OpenRC: true}, "/var/lib/b", ": `limpet config set --file /etc/b/config.yaml --unset join && rc-service b restart`",
			"run `rc-service b stop && mv /var/lib/b /var/lib/b.63f3b7 && rc-service b start`",
		},
	} {
		cfg := Config{Service: c.service, DataDir: c.dir, Join: []string{"board1"}}
		if stay, giveUp := StayAloneCommand(&cfg), GiveUpSteps(&cfg, 0x63f3b7b1b54777f4); stay != c.stay ||
			giveUp != c.giveUp {
			t.Errorf("%+v: got %q and %q, want %q and %q", c.service, stay, giveUp, c.stay, c.giveUp)
		}
	}
}
