//go:build linux && standin

// Command k3s stands in for k3s on the machines of package install. It shares no code with limpet.
//
// A whole k3s compiles only with k3s's fork of Kubernetes. So this command calls those packages of k3s that compile
// with the original, and replaces the code that connects them. Each replacement names the source that it follows.
// test/e2e/TESTS.md lists both parts.
//
// If /opt/k3s/apiserver exists, a server runs the real kube-apiserver and k3s's controllers. Otherwise it runs a
// lightAPI, which starts much faster.
//
// Three things exist only for the tests:
//
//   - kine and the embedded etcd also listen at http://127.0.0.1:2399.
//   - With an external datastore, each start writes the endpoint into the key /registry/k3s.
//   - That start fails while the file /run/refuse-limpet exists.
//
// The build tag keeps the command out of ./..., because it imports over 1700 packages.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/k3s-io/k3s/pkg/cli/cmds"
	"github.com/k3s-io/k3s/pkg/configfilearg"
	"github.com/k3s-io/k3s/pkg/secretsencrypt"
	"github.com/k3s-io/k3s/pkg/version"
	"github.com/sirupsen/logrus"
	"github.com/urfave/cli/v2"
)

// main follows cmd/server.
func main() {
	version.Version = os.Getenv("STAND_IN_VERSION")
	app := cmds.NewApp()
	app.DisableSliceFlagSeparator = true
	app.Commands = []*cli.Command{
		cmds.NewServerCommand(runServer),
		cmds.NewAgentCommand(runAgent),
		cmds.NewKubectlCommand(runKubectl),
		cmds.NewTokenCommands(missing, missing, missing, missing, rotateToken),
		cmds.NewCertCommands(missing, missing, rotateCA),
		cmds.NewEtcdSnapshotCommands(missing, missing, missing, saveSnapshot),
		cmds.NewSecretsEncryptCommands(printEncryptionStatus, enableEncryption, missing,
			encryptionStage(secretsencrypt.EncryptionPrepare), encryptionStage(secretsencrypt.EncryptionRotate),
			encryptionStage(secretsencrypt.EncryptionReencryptActive),
			encryptionStage(secretsencrypt.EncryptionRotateKeys)),
	}
	check(app.Run(configfilearg.MustParse(os.Args)))
}

func missing(c *cli.Context) error {
	return fmt.Errorf("the stand-in has no command %s", c.Command.HelpName)
}

func hasRealAPIServer() bool { return exists("/opt/k3s/apiserver") }

// retry calls try, with a timeout for each call, until it succeeds or ctx ends. It logs each new error.
func retry(ctx context.Context, try func(context.Context) error) error {
	for last := ""; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
		attempt, cancel := context.WithTimeout(ctx, storeTimeout)
		err := try(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if err.Error() != last {
			last = err.Error()
			logrus.Infof("Waiting: %.300s", last)
		}
	}
	return ctx.Err()
}

// check ends the program if err is not nil. The kernel then kills the child processes.
func check(err error) {
	if errors.Is(err, context.Canceled) {
		os.Exit(0)
	} else if err != nil {
		logrus.Fatalf("Error: %v", err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func writeFile(path string, content []byte) {
	check(os.MkdirAll(filepath.Dir(path), 0o755))
	check(os.WriteFile(path, content, 0o600))
}
