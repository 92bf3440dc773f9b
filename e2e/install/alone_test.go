//go:build linux

package install

import (
	"strings"
	"testing"
)

// TestAloneThenToldOfOthers installs two machines alone. Then one gets a flag with which it searches the
// local network. It stays in its own cluster, and install.sh must say so and name the flag.
// The commands that it prints must work.
func TestAloneThenToldOfOthers(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"--bootstrap-expect 3": "leave out --bootstrap-expect",
		"--discover":           "leave out --join and --discover",
	} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			n, all := newMachines(t, 2)
			from := newMirror(t, n)
			all[0].Install(from, "", tokenOption).MustSucceed()
			m := all[1]
			m.Install(from, "").MustSucceed()
			m.Must("etcdctl put its own")
			text := m.Install(from, flags, tokenOption).MustSucceed()
			if !strings.Contains(text, "this member is a cluster of its own") || !strings.Contains(text, want) {
				t.Errorf("install.sh did not say that the board stays alone, and %q:\n%s", want, text)
			}
			m.waitValue("its", "own")

			parts := strings.Split(text, "`")
			if len(parts) != 5 {
				t.Fatalf("install.sh did not print two commands:\n%s", text)
			}
			if keep, join := parts[1], parts[3]; flags == "--discover" {
				m.Must(join)
				m.waitMembers(2)
			} else {
				m.Must(keep)
				m.Must("! limpet config get bootstrap-expect")
				m.waitValue("its", "own")
			}
		})
	}
}
