package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// lineSpeed describes each direction of a network line. The zero value has no limits.
type lineSpeed struct {
	delay   time.Duration // half of a round trip
	perByte time.Duration
}

// maxQueueTime is the size of a line's queue. Packets that would wait longer are dropped.
const maxQueueTime = 400 * time.Millisecond

// remoteHost is a network namespace behind a line. The test copies IP packets between two TUN devices, so TCP
// sees the delay, and the counters include headers and retransmissions, as on a metered line.
type remoteHost struct {
	gateway        string       // the address at which the host reaches the test's namespace
	sent, received atomic.Int64 // bytes, as the host sees them
	calls          chan func()
}

// remoteHosts counts the hosts, so that each has its own subnet.
var remoteHosts atomic.Int32

// useEmptyNetwork starts the loopback interface. It fails the test if another interface is up, because
// remote hosts must not change the network of the machine.
func useEmptyNetwork(t *testing.T) {
	all, err := net.Interfaces()
	mustSucceed(t, err)
	if slices.ContainsFunc(all, func(i net.Interface) bool { return i.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp }) {
		t.Fatal("this test needs its own network: run it as root with go test -exec 'unshare --net'")
	}
	_, err = runCommand("ip", "link", "set", "lo", "up")
	mustSucceed(t, err)
}

func newRemoteHost(t *testing.T, speed lineSpeed) *remoteHost {
	subnet := fmt.Sprintf("10.77.%d.", remoteHosts.Add(1))
	h := &remoteHost{gateway: subnet + "1", calls: make(chan func())}
	var running sync.WaitGroup
	t.Cleanup(func() { close(h.calls); running.Wait() })
	running.Go(func() { // ends with the test, and so does its thread
		runtime.LockOSThread()
		for call := range h.calls {
			call()
		}
	})
	near, err := openTUN(h.gateway)
	mustSucceed(t, err)
	t.Cleanup(func() { near.Close() })
	var far *os.File
	mustSucceed(t, h.do(func() error { return unix.Unshare(unix.CLONE_NEWNET) }))
	mustSucceed(t, h.do(func() (err error) {
		if _, err = runCommand("ip", "link", "set", "lo", "up"); err == nil {
			far, err = openTUN(subnet + "2")
		}
		return err
	}))
	t.Cleanup(func() { far.Close() })
	running.Go(func() { speed.copyPackets(far, near, &h.received) }) // ends when near is closed
	running.Go(func() { speed.copyPackets(near, far, &h.sent) })     // ends when far is closed
	return h
}

// do calls f on the host's thread. Programs that f starts run on the host.
func (h *remoteHost) do(f func() error) error {
	done := make(chan error)
	h.calls <- func() { done <- f() }
	return <-done
}

// openTUN creates a network interface with an address. Closing the file removes the interface.
func openTUN(address string) (*os.File, error) {
	request, err := unix.NewIfreq("line%d")
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err == nil {
		_, addErr := runCommand("ip", "address", "add", address+"/24", "dev", request.Name())
		_, upErr := runCommand("ip", "link", "set", request.Name(), "txqueuelen", "10000", "up")
		err = errors.Join(addErr, upErr)
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), request.Name()), nil
}

// copyPackets copies packets at the speed s until from is closed, and adds their sizes to count.
func (s lineSpeed) copyPackets(to, from *os.File, count *atomic.Int64) {
	type packet struct {
		data    []byte
		arrival time.Time
	}
	inFlight := make(chan packet, 4096)
	go func() { // ends when from is closed
		defer close(inFlight)
		var busyUntil time.Time
		buffer := make([]byte, 1<<16)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			if wait := max(0, time.Until(busyUntil)); wait <= maxQueueTime {
				busyUntil = time.Now().Add(wait + time.Duration(n)*s.perByte)
				inFlight <- packet{slices.Clone(buffer[:n]), busyUntil.Add(s.delay)}
			}
		}
	}()
	for p := range inFlight {
		time.Sleep(time.Until(p.arrival))
		n, _ := to.Write(p.data) // an error is a lost packet
		count.Add(int64(n))
	}
}
