package transport

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Direct returns a reader and writer for a connection. For a socket, its system calls bypass the Go scheduler.
//
// A socket never blocks in the kernel, but a call that copies much or wakes the peer can outlast the scheduler's patience.
// The scheduler then starts another thread, and polls all threads every 20 µs for a while. That costs more than the call.
func Direct(conn net.Conn) io.ReadWriter {
	switch conn.(type) {
	case *net.TCPConn, *net.UnixConn:
		if raw, err := conn.(syscall.Conn).SyscallConn(); err == nil {
			return &directSocket{
				read:  newDirectCall(conn, "read", unix.SYS_READ, raw.Read),
				write: newDirectCall(conn, "write", unix.SYS_WRITE, raw.Write),
			}
		}
	}
	return conn
}

type directSocket struct{ read, write *directCall }

func (s *directSocket) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	s.read.mu.Lock()
	defer s.read.mu.Unlock()
	n, err := s.read.do(b)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (s *directSocket) Write(b []byte) (written int, err error) {
	s.write.mu.Lock()
	defer s.write.mu.Unlock()
	for written < len(b) && err == nil {
		var n int
		n, err = s.write.do(b[written:])
		written += n
	}
	return written, err
}

// maxDirectBytes bounds the time for which a call delays a garbage collection.
const maxDirectBytes = 1 << 20

// directCall is one direction of a socket. Its arguments and results are fields, so that a call allocates nothing.
type directCall struct {
	conn    net.Conn
	name    string
	attempt func(fd uintptr) (isDone bool)
	repeat  func(attempt func(fd uintptr) bool) error // waits for the socket between attempts

	mu    sync.Mutex // guards the fields below
	bytes []byte
	done  uintptr
	errno syscall.Errno
}

func newDirectCall(conn net.Conn, name string, number uintptr, repeat func(func(uintptr) bool) error) *directCall {
	c := &directCall{conn: conn, name: name, repeat: repeat}
	c.attempt = func(fd uintptr) bool {
		for {
			c.done, _, c.errno = unix.RawSyscall(number, fd, uintptr(unsafe.Pointer(&c.bytes[0])), uintptr(len(c.bytes)))
			if c.errno != unix.EINTR {
				return c.errno != unix.EAGAIN
			}
		}
	}
	return c
}

// do transfers a prefix of b, which must not be empty. c.mu must be held.
func (c *directCall) do(b []byte) (int, error) {
	c.bytes = b[:min(len(b), maxDirectBytes)]
	err := c.repeat(c.attempt)
	c.bytes = nil
	if err != nil {
		return 0, err
	}
	if c.errno != 0 {
		return 0, &net.OpError{Op: c.name, Source: c.conn.LocalAddr(), Addr: c.conn.RemoteAddr(), Err: os.NewSyscallError(c.name, c.errno)}
	}
	return int(c.done), nil
}
