//go:build linux

package board

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"limpet/e2e/internal/board/card"
	"limpet/e2e/internal/board/guest"
	"limpet/e2e/programs"
)

// timeout ends a wait for something that will never happen. An emulator on a busy machine is slow.
const timeout = 15 * time.Minute

// savingTime switches off self-tests and hardening of the kernel, which are slow in an emulator.
const savingTime = "cryptomgr.notests mitigations=off init_on_alloc=0 hardened_usercopy=off norandmaps"

type processor struct{ name, qemu, cpu string }

var (
	armv7      = processor{"armv7", "qemu-system-arm", "cortex-a7"}
	arm64      = processor{"arm64", "qemu-system-aarch64", "cortex-a53"}
	processors = []processor{armv7, arm64}
)

// board is an emulated machine. Its card is /dev/vda.
type board struct {
	processor processor
	folder    string // has the image and the console's output
	image     *os.File
	card      *card.Card
	agent     *guest.Client // nil before boot
}

// newBoard returns a board that is switched off, with an empty card.
func newBoard(t *testing.T, p processor, cardBytes int64) *board {
	folder := t.TempDir()
	image, err := os.Create(filepath.Join(folder, "card.img"))
	must(t, err)
	t.Cleanup(func() { image.Close() })
	must(t, image.Truncate(cardBytes))
	return &board{processor: p, folder: folder, image: image, card: card.New(image)}
}

// boot starts the board, which runs until the end of the test. The arguments are for testdata/init.sh.
func (b *board) boot(t *testing.T, arguments ...string) {
	p := b.processor
	cmd := exec.Command(p.qemu,
		"-machine", "virt,highmem=off", "-cpu", p.cpu, "-m", "768M",
		// While the board computes, its clock counts instructions. So a busy host causes no timeouts in the member.
		"-icount", "shift=0",
		"-nodefaults", "-nic", "none", "-display", "none", "-no-reboot", "-serial", "file:"+b.consoleFile(),
		"-kernel", boardFile(t, p, "vmlinuz"), "-initrd", boardFile(t, p, "initrd"),
		"-append", "loglevel=5 panic=-1 "+savingTime+" "+strings.Join(arguments, " "),
		"-blockdev", "driver=nbd,node-name=card,server.type=fd,server.str=3",
		// qemu's SD card passes no flushes on.
		"-device", "virtio-blk-device,drive=card,write-cache=on,werror=report,discard=off,write-zeroes=off",
		"-chardev", "socket,id=agent,fd=4",
		"-device", "virtio-serial-device", "-device", "virtserialport,chardev=agent")
	cardConn, agentConn := addSocket(t, cmd), addSocket(t, cmd)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		used := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		t.Logf("qemu has used %.0f s of a processor", used.Seconds())
	})
	for _, file := range cmd.ExtraFiles {
		file.Close()
	}
	go func() { // it ends with qemu
		_ = b.card.Serve(cardConn) // the board sees an error as a dead card
		cardConn.Close()
	}()

	must(t, agentConn.SetDeadline(time.Now().Add(timeout)))
	var err error
	if b.agent, err = guest.NewClient(agentConn); err != nil {
		t.Fatalf("boot: %v\n%s", err, b.console())
	}
	must(t, agentConn.SetDeadline(time.Time{}))
	t.Log(b.run(t, "uname -srm"))
}

// addSocket gives cmd one end of a new connection as its next file, and returns the other end.
func addSocket(t *testing.T, cmd *exec.Cmd) net.Conn {
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	must(t, err)
	cmd.ExtraFiles = append(cmd.ExtraFiles, os.NewFile(uintptr(ends[0]), "qemu"))
	file := os.NewFile(uintptr(ends[1]), "test")
	defer file.Close()
	conn, err := net.FileConn(file)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func (b *board) consoleFile() string { return filepath.Join(b.folder, "console.log") }

func (b *board) console() string {
	text, _ := os.ReadFile(b.consoleFile()) // it is missing if qemu has not started
	return string(text)
}

// try runs a shell script on the board, and returns its output.
func (b *board) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	output, err := b.agent.Run(ctx, script)
	return strings.TrimSpace(output), err
}

// run is like try, but an error ends the test.
func (b *board) run(t *testing.T, script string) string {
	t.Helper()
	output, err := b.try(script)
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, output)
	}
	return output
}

// eventually calls attempt until it returns nil.
func eventually(t *testing.T, what string, attempt func() error) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(programs.PollPause(500*time.Millisecond, began)) {
		err := attempt()
		if err == nil {
			return
		}
		if time.Since(began) > timeout {
			t.Fatalf("wait until %s: %v", what, err)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
