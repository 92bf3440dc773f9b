package change

import (
	"errors"
	"os/user"
	"testing"

	"limpet/internal/point/pointtest"
)

func TestPowerCutKeepsDirectoriesOfService(t *testing.T) {
	root := t.TempDir()
	disk := pointtest.Watch(t, root)
	me, err := user.Current()
	if err != nil {
		t.Skip("this user has no name:", err)
	}
	c, s := new(Change), new(Service)
	s.User = me.Username
	if err := errors.Join(c.makeDataFolder(t.Context(), root+"/lib/data"), s.MakeFolder(root+"/site")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"/lib/data", "/site"} {
		if !exists(disk.Cut() + name) {
			t.Errorf("%s is lost", name)
		}
	}
}
