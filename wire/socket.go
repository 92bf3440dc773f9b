package wire

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// tryWriter is a connection that can write without waiting. Other connections, such as those with TLS, are
// only written by a goroutine of their own.
type tryWriter interface {
	TryWrite(p []byte) int
}

// Socket is a TCP or unix connection that can write without waiting. A listener that wraps its connections
// should read through a Socket and offer its TryWrite. Only one goroutine at a time may read, and one write.
//
// Its system calls never block, so it does not announce them to Go's scheduler. An announced call wakes the
// runtime's monitor thread, which costs an idle process more than the call.
type Socket struct {
	net.Conn
	raw         syscall.RawConn
	read, write socketCall
}

// socketCall has the argument and the results of read(2) or write(2), so that a call allocates nothing.
type socketCall struct {
	run   func(fd uintptr) (done bool)
	buf   []byte
	n     int
	errno syscall.Errno
}

// NewSocket returns c as a Socket; nil unless c is a *net.TCPConn or a *net.UnixConn.
func NewSocket(c net.Conn) *Socket {
	switch c.(type) {
	case *net.TCPConn, *net.UnixConn:
	default:
		return nil
	}
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil
	}
	s := &Socket{Conn: c, raw: raw}
	s.read.run = func(fd uintptr) bool { s.read.do(syscall.SYS_READ, fd); return s.read.errno != syscall.EAGAIN }
	s.write.run = func(fd uintptr) bool { s.write.do(syscall.SYS_WRITE, fd); return true }
	return s
}

func (c *socketCall) do(trap, fd uintptr) {
	for {
		n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(c.buf))), uintptr(len(c.buf)))
		if errno != syscall.EINTR {
			c.n, c.errno = int(n), errno
			return
		}
	}
}

// Read implements net.Conn.
func (s *Socket) Read(p []byte) (int, error) {
	s.read.buf = p
	err := s.raw.Read(s.read.run)
	s.read.buf = nil
	switch {
	case err != nil:
		return 0, err
	case s.read.errno != 0:
		return 0, &net.OpError{Op: "read", Net: s.LocalAddr().Network(), Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: os.NewSyscallError("read", s.read.errno)}
	case s.read.n == 0 && len(p) > 0:
		return 0, io.EOF
	}
	return s.read.n, nil
}

// TryWrite writes as many bytes as the kernel takes at once, and returns their number. If the connection is
// broken, that is 0, and Write returns an error.
func (s *Socket) TryWrite(p []byte) int {
	s.write.buf = p
	err := s.raw.Write(s.write.run)
	s.write.buf = nil
	if err != nil || s.write.errno != 0 {
		return 0
	}
	return s.write.n
}
