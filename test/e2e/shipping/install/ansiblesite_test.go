//go:build linux

package install

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"limpet/test/e2e/commands/guide"
	"limpet/test/e2e/faults/hosts"
	"limpet/test/e2e/harness/proc"
)

const (
	ansibleGuide    = "ansible.md"
	laptopCheckout  = "/root/checkout"
	playbookTimeout = 20 * time.Minute
	vaultFlag       = " --vault-password-file ~/vault-password "
)

// withAnsible is the Debian of the laptop and of the nodes. The laptop reaches the nodes with ssh. Ansible needs
// python3-cffi-backend through a virtual package, which debootstrap does not resolve.
var withAnsible = debianVariant{
	packages: slices.Concat(withSystemd.packages, []string{"ansible-core", "python3-cffi-backend", "openssh-server"}),
}

// ansibleSettings only saves time: by default, ssh compresses the program, which takes seconds. The tests of one node
// keep the default of no pipelining.
const ansibleSettings = `[ssh_connection]
ssh_args = -c aes128-gcm@openssh.com -o ControlMaster=auto -o ControlPersist=1h
pipelining = %t
`

// recapLine matches a host's line at the end of ansible-playbook's output.
var recapLine = regexp.MustCompile(`(?m)^(\w+) +: ok=\d+ +changed=(\d+)`)

// ansibleSite is a laptop with Ansible, and the nodes of an inventory in docs/ansible.md.
type ansibleSite struct {
	t      *testing.T
	net    *hosts.Net
	binds  []string
	laptop *Machine
	nodes  []*Machine    // in the order of the inventory
	unused []*hosts.Host // for replacements

	token, publicKey, recoveryKey string
	secrets                       []string // no output and no log may have these
}

// newAnsibleSite boots the laptop and the nodes, and makes the secrets as the guide does.
func newAnsibleSite(t *testing.T, nodes, spares int, binds ...string) *ansibleSite {
	t.Helper()
	if os.Getenv("E2E_LONG") == "" {
		t.Skip("needs E2E_LONG=1: run .ci/run full ansible")
	}
	requirePrograms(t, "debootstrap", "systemd-nspawn", "nsenter", "unshare")
	s := &ansibleSite{t: t, net: hosts.New(t, nodes+spares+1)}
	s.binds = append(binds, "--bind="+openTempDir(t)+":/mnt/nas")
	all := s.net.Hosts()
	s.unused = all[nodes : nodes+spares]

	limpet := proc.Binary(t, proc.Limpet)
	s.laptop = bootMachines(t, withAnsible, all[nodes+spares:],
		bindReadOnly(t, repository+"/deploy/ansible", laptopCheckout+"/deploy/ansible"),
		bindReadOnly(t, repository+"/install.sh", laptopCheckout+"/install.sh"),
		bindReadOnly(t, limpet, laptopCheckout+"/limpet"),
		bindReadOnly(t, limpet, laptopCheckout+"/limpet-linux-arm64"),
		bindReadOnly(t, limpet, laptopCheckout+"/limpet-linux-amd64"))[0]
	s.laptop.Must("ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519")
	s.laptop.Write("/root/.ssh/config", "User pi\nStrictHostKeyChecking accept-new\n", 0o600)
	s.laptop.Write(laptopCheckout+"/ansible.cfg", fmt.Sprintf(ansibleSettings, nodes > 1), 0o644)
	s.nodes = s.boot(all[:nodes])

	s.publicKey = s.onLaptop("set -e\n" + blockWith(t, ansibleGuide, "token generate").Text)
	s.recoveryKey = recoveryKeyPattern.FindString(s.laptop.Read("/root/recovery-key"))
	s.token = s.onLaptop("ansible-vault view" + vaultFlag + "secrets.yml | cut -d \\' -f 2")
	s.secrets = []string{s.token, s.recoveryKey, "-----BEGIN"} // the last one is for invites
	return s
}

// boot boots nodes on which the laptop can log in as the user with sudo.
func (s *ansibleSite) boot(on []*hosts.Host) []*Machine {
	s.t.Helper()
	nodes := bootMachines(s.t, withAnsible, on, s.binds...)
	for _, m := range nodes {
		m.prepareForK3s()
		m.Write(userHome+"/.ssh/authorized_keys", s.laptop.Read("/root/.ssh/id_ed25519.pub"), 0o644)
	}
	return nodes
}

// takeHost returns one of the spare hosts, in a list for boot.
func (s *ansibleSite) takeHost() []*hosts.Host {
	taken := s.unused[:1]
	s.unused = s.unused[1:]
	return taken
}

// closeConnections closes the ssh connections that Ansible keeps open after a run.
func (s *ansibleSite) closeConnections() {
	s.t.Helper()
	s.laptop.Must("for socket in /root/.ansible/cp/*; do ssh -S $socket -O exit any; done; true")
}

// replace turns a node off, and boots a new machine with its hostname and address.
func (s *ansibleSite) replace(index int) *Machine {
	s.t.Helper()
	lost, spare := s.nodes[index], s.takeHost()
	name, address := lost.Must("hostname"), lost.IP()
	s.closeConnections()
	lost.Poweroff()
	lost.Readdress(spare[0].IP())
	spare[0].Readdress(address)

	s.nodes[index] = s.boot(spare)[0]
	s.nodes[index].setHostname(name)
	return s.nodes[index]
}

// inCheckout returns a script that runs in the laptop's checkout. Ansible refuses a locale without UTF-8.
func inCheckout(script string) string {
	return "cd " + laptopCheckout + "; export LANG=C.UTF-8\n" + script
}

func (s *ansibleSite) onLaptop(script string) string {
	s.t.Helper()
	return s.laptop.Must(inCheckout(script))
}

// guideYAML returns the YAML in a section of the guide.
func (s *ansibleSite) guideYAML(section string) string {
	s.t.Helper()
	blocks, err := guide.Blocks(docs+"/"+ansibleGuide, section)
	if err != nil {
		s.t.Fatal(err)
	}
	return blocks[0].Text + "\n"
}

// useInventory saves the inventory of a section. changes has further pairs of old and new text.
func (s *ansibleSite) useInventory(section string, changes ...string) {
	s.t.Helper()
	changes = append(changes, "PUBLIC", s.publicKey, "192.168.1.10", s.nodes[len(s.nodes)-1].IP().String())
	for i, m := range s.nodes {
		changes = append(changes, fmt.Sprint("192.168.1.", 11+i), m.IP().String())
	}
	inventory := strings.NewReplacer(changes...).Replace(s.guideYAML(section))
	s.laptop.Write(laptopCheckout+"/inventory.yml", inventory, 0o644)
}

// setSecret sets a variable in secrets.yml.
func (s *ansibleSite) setSecret(name, value string) {
	s.t.Helper()
	s.secrets = append(s.secrets, value)
	s.onLaptop(fmt.Sprintf("ansible-vault view%ssecrets.yml | grep -v '^%s:' >/run/plain && "+
		"echo \"%[2]s: '%[3]s'\" >>/run/plain && ansible-vault encrypt%[1]s--output secrets.yml /run/plain",
		vaultFlag, name, value))
}

// play runs the guide's command with further flags, and with all the output that Ansible has for its users. It checks
// that no secret has leaked, and that the role has left no file. It returns the output without the lines of ssh.
func (s *ansibleSite) play(flags string) (output string, code int) {
	s.t.Helper()
	line := strings.TrimSpace(blockWith(s.t, ansibleGuide, "ansible-playbook").Text) + " -vvv --diff " + flags
	began := time.Now()
	script := s.laptop.Start("ansible-playbook", inCheckout(line))
	code = script.WaitExit(began, playbookTimeout).Code
	s.t.Logf("ansible-playbook %s: exit code %d, %.0f s", flags, code, time.Since(began).Seconds())

	output = script.Log.Text()
	s.checkNoSecret("Ansible's output", output)
	for _, m := range s.nodes {
		s.checkNoSecret("the journal of "+m.Name(), m.Must("journalctl --no-pager --all -o verbose"))
		if left := m.Must("find /tmp -name 'limpet-ansible.*' -o -name 'limpet-install.*'"); left != "" {
			s.t.Errorf("the role has left %s on %s", left, m.Name())
		}
	}
	return messagesOf(output), code
}

// messagesOf returns the names of the tasks, their changes, messages and errors, and the summary.
func messagesOf(output string) string {
	parts := regexp.MustCompile(`(?m)^(?:TASK|changed:|fatal:|failed:|ERROR|\[WARNING|\[DEPRECATION|\w+ +: ok=).*\n` +
		`|^ +"msg": (?:\[\n(?s:.*?)\n +\]|".+").*\n`)
	return strings.Join(parts.FindAllString(output, -1), "")
}

func (s *ansibleSite) checkNoSecret(where, text string) {
	s.t.Helper()
	for _, secret := range s.secrets {
		if i := strings.Index(text, secret); i >= 0 {
			s.t.Errorf("%s has the secret %s:\n%s", where, secret, text[max(0, i-500):i+len(secret)])
		}
	}
}

// mustPlay is like play, but the run must succeed without a warning of Ansible. It must report a change for exactly
// the hosts in changed, which has their names in alphabetical order.
func (s *ansibleSite) mustPlay(flags, changed string) string {
	s.t.Helper()
	output, code := s.play(flags)
	recaps := recapLine.FindAllStringSubmatch(output, -1)
	if code != 0 || len(recaps) == 0 {
		s.t.Fatalf("ansible-playbook %s ended with %d:\n%s", flags, code, output)
	}

	var got []string
	for _, recap := range recaps {
		if recap[2] != "0" {
			got = append(got, recap[1])
		}
	}
	if strings.Join(got, " ") != changed || strings.Contains(output, "WARNING]") {
		s.t.Errorf("ansible-playbook %s has changed %q, want %q and no warning:\n%s", flags, got, changed, output)
	}
	return output
}

// mustFail is like play, but the run must fail with these texts in its messages.
func (s *ansibleSite) mustFail(flags string, texts ...string) {
	s.t.Helper()
	output, code := s.play(flags)
	if code == 0 {
		s.t.Errorf("ansible-playbook %s has succeeded:\n%s", flags, output)
	}
	checkSays(s.t, output, texts...)
}

// state returns the nodes' files and services, without the files of Ansible, ssh and sudo.
func (s *ansibleSite) state() string {
	s.t.Helper()
	foreign := regexp.MustCompile(`(?m)^(?:/home/pi/\.ansible|/var/lib/sudo|/var/log/(?:wtmp|lastlog)|` +
		`/var/lib/limpet[^/ ]*/|/var/lib/rancher/|/var/lib/systemd/timers/).*\n?`)
	var all strings.Builder
	for _, m := range s.nodes {
		text := foreign.ReplaceAllString(m.fileDetails()+"\n", "")
		text += m.Must("systemctl show -p Id,MainPID limpet limpet-witness k3s") + "\n"
		for line := range strings.Lines(text) {
			all.WriteString(m.Name() + ": " + line)
		}
	}
	return all.String()
}

// keepsNodes checks that a job changes no file, and restarts no service.
func (s *ansibleSite) keepsNodes(job func()) {
	s.t.Helper()
	before := s.state()
	job()
	if changes := diffLines(before, s.state()); len(changes) > 0 {
		s.t.Errorf("the nodes have changed:\n%s", strings.Join(changes, "\n"))
	}
}

// converge runs the playbook in check mode, and then for real. Both runs must report a change for the same hosts.
func (s *ansibleSite) converge(flags, changed string) string {
	s.t.Helper()
	s.keepsNodes(func() { s.mustPlay(flags+" --check", changed) })
	return s.mustPlay(flags, changed)
}

// checkSettled checks that neither check mode nor a real run reports or makes a change.
func (s *ansibleSite) checkSettled(flags string) {
	s.t.Helper()
	s.keepsNodes(func() {
		s.mustPlay(flags+" --check", "")
		s.mustPlay(flags, "")
	})
}

// checkCommandLines traces the programs that a job starts over ssh on m, and searches their arguments for secrets.
func (s *ansibleSite) checkCommandLines(m *Machine, job func()) {
	s.t.Helper()
	s.closeConnections()
	sshd := m.pid("ssh")
	m.Must("systemd-run --unit trace strace -f -qq -e trace=execve -e signal=none -s 10000 -o /run/trace -p " + sshd)
	m.waitOutput("cat /proc/"+sshd+"/status", `TracerPid:\s+[1-9]`)
	job()
	m.Must("systemctl stop trace")

	trace := m.Read("/run/trace")
	for _, want := range []string{`/install.sh"`, `"backup", "enable"`} {
		if !strings.Contains(trace, want) {
			s.t.Errorf("the trace of %s lacks %s", m.Name(), want)
		}
	}
	s.checkNoSecret("a command line on "+m.Name(), trace)
}

// installK3s runs the guide's play for k3s.
func (s *ansibleSite) installK3s() {
	s.t.Helper()
	s.laptop.Write(laptopCheckout+"/k3s.yml", s.guideYAML("Install k3s"), 0o644)
	line := inCheckout("ansible-playbook -vvv -i inventory.yml k3s.yml")
	output := s.laptop.Start("ansible-playbook", line).MustSucceed()
	s.secrets = append(s.secrets, s.nodes[0].k3sPassword())
	s.checkNoSecret("the output of the play for k3s", output)
}

// waitUploaded writes a key, and waits until the backup has it.
func (s *ansibleSite) waitUploaded(key string) {
	s.t.Helper()
	m := s.nodes[0]
	m.Must("limpet put " + key + " saved && limpet backup send-files")
	m.Write("/run/recovery-key", s.recoveryKey, 0o600)
	m.waitOutput("rm -rf /run/copy*; limpet restore --data-dir /run/copy --recovery-key-file /run/recovery-key && "+
		"grep -ao "+key+" /run/copy/limpet.db", "(?m)^"+key+"$")
}
