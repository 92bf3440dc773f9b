package admin

import (
	"errors"
	"net"
	"os"
	"path/filepath"

	"limpet/internal/member/settings"
	"limpet/internal/platform"
	"limpet/server/clientport"
	"limpet/server/datadir"
)

// Listen opens the admin socket. The caller has locked the data directory, so a socket that is there belongs to no
// process any more. The caller removes the file when it closes the listener.
func Listen(machine settings.Machine, dir string) (net.Listener, error) {
	file := filepath.Join(dir, datadir.AdminSocket)
	if machine != nil {
		return machine.Listen("unix", file)
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	address, done, err := socketPath(dir)
	if err != nil {
		return nil, err
	}
	defer done()
	l, err := net.Listen("unix", address)
	if err != nil {
		return nil, err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // address may be of a closed file by then
	return l, os.Chmod(file, 0o600)
}

// socketPath returns a path of the admin socket that is short enough for the kernel. It is valid until
// done is called.
func socketPath(dir string) (path string, done func(), err error) {
	path = filepath.Join(dir, datadir.AdminSocket)
	if len(path) <= clientport.MaxSocketPath {
		return path, func() {}, nil
	}
	short, done, err := platform.ShortPath(dir)
	return filepath.Join(short, datadir.AdminSocket), done, err
}
