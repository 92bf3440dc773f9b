package cli

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"limpet/internal/wait"
	"limpet/test/testbed/linuxtest"
	"limpet/test/testbed/membertest"
	"limpet/test/testbed/servertest"
	"limpet/test/testbed/sim"
	"limpet/test/testbed/testtime"
)

// commandVariable has the command line that the test binary runs in place of TestBrokenLogOutput, one word a line.
const commandVariable = "TEST_LIMPET_COMMAND"

// startProcess runs limpet in a process of its own. The result waits for its end, and returns its exit code.
func startProcess(t *testing.T, stderr *os.File, args ...string) (_ *os.Process, awaitExit func() int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestBrokenLogOutput$")
	cmd.Env = append(os.Environ(), commandVariable+"="+strings.Join(args, "\n"))
	cmd.Stderr = stderr
	membertest.Must(t, cmd.Start())

	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait() // ProcessState has the result
	}()
	t.Cleanup(func() { <-exited })

	return cmd.Process, func() int {
		testtime.Until(t, "the process to exit", func() bool { return wait.IsClosed(exited) })
		return cmd.ProcessState.ExitCode()
	}
}

// brokenPipe returns the writing end of a pipe that is full, or whose reading end is closed.
func brokenPipe(t *testing.T, isFull bool) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	membertest.Must(t, err)
	t.Cleanup(func() { _ = errors.Join(r.Close(), w.Close()) })
	if !isFull {
		membertest.Must(t, r.Close())
		return w
	}

	fd := int(w.Fd())
	membertest.Must(t, syscall.SetNonblock(fd, true))
	for err == nil {
		_, err = syscall.Write(fd, []byte{0})
	}
	membertest.Must(t, syscall.SetNonblock(fd, false))
	return w
}

func TestBrokenLogOutput(t *testing.T) {
	if line := os.Getenv(commandVariable); line != "" {
		syscall.Exit(Run(strings.Split("limpet\n"+line, "\n"), "v1"))
	}
	linuxtest.Need(t, "/dev/full")
	cleanEnv(t)

	for name, isFull := range map[string]bool{"stalled": true, "closed": false} {
		t.Run(name, func(t *testing.T) {
			stderr, file := brokenPipe(t, isFull), filepath.Join(sim.TempDir(t), "log")
			client, peer := "http://"+servertest.FreeAddr(t), "http://"+servertest.FreeAddr(t)
			args := []string{
				"server", "--data-dir", sim.TempDir(t), "--log-outputs", "stderr,/dev/full," + file,
				"--listen-client-urls", client, "--advertise-client-urls", client,
				"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			}
			member, awaitExit := startProcess(t, stderr, args...)
			testtime.Until(t, "a write", func() bool {
				_, err := limpet("put", "a", "1", "--endpoints", client)
				return err == nil
			})

			_, awaitFailure := startProcess(t, stderr, args...) // its data directory is locked
			if code := awaitFailure(); code != 1 {
				t.Errorf("a member that cannot start: got the exit code %d, want 1", code)
			}

			membertest.Must(t, member.Signal(syscall.SIGTERM))
			if code := awaitExit(); code != 0 {
				t.Errorf("after SIGTERM: got the exit code %d, want 0", code)
			}
			wantTexts(t, fileContent(t, file), `"msg":"stopped"`)
		})
	}
}
