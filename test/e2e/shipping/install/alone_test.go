//go:build linux

package install

import "testing"

// TestAloneThenToldOfOthers installs two machines alone. Then one gets a flag with which it searches the
// local network. It stays in its own cluster, and install.sh must say so.
// The commands that it prints must work.
func TestAloneThenToldOfOthers(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"--bootstrap-expect 3", "--discover"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			n, all := newMachines(t, 2)
			from := newMirror(t, n)
			all[0].Install(from, "", tokenOption).MustSucceed()
			m := all[1]
			m.Install(from, "").MustSucceed()
			m.Must("etcdctl put its own")
			m.Install(from, flags, tokenOption).MustFail("client certificates would stop working")
			const toLeave = "To keep the other cluster, run "
			text := m.Install(from, flags+" --force", tokenOption).MustFail(toLeave)
			m.Install(from, flags, tokenOption).MustFail(toLeave)
			join := printedCommand(t, text, toLeave+"limpet member rejoin --cluster [0-9a-f]+")[len(toLeave):]
			m.waitValue("its", "own")
			if flags == "--discover" {
				m.Must(join + " --yes")
				m.waitMembers(2)
				return
			}
			checkSays(t, text, "--cluster-name")
			m.Must("limpet config set --cluster-name apart --unset bootstrap-expect --restart")
			m.waitValue("its", "own")
			for _, m := range all {
				m.waitDoctor("limpet doctor -o json | grep -c split-brain", 1, "0")
			}
		})
	}
}

// TestTokenAloneDoesNotJoin types the command that install.sh prints beside a standalone member with the same token.
func TestTokenAloneDoesNotJoin(t *testing.T) {
	t.Parallel()
	n, all := newMachines(t, 2)
	from := newMirror(t, n)
	all[0].Install(from, "", tokenOption).MustSucceed()
	all[0].Must("etcdctl put a 1")
	text := all[1].Install(from, "", tokenOption).MustSucceed()
	all[1].waitMembers(1)
	all[1].Must(printedCommand(t, text, "limpet config set --restart --join [0-9.]+"))
	all[1].waitValue("a", "1")
}
