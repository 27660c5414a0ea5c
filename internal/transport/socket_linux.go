package transport

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// socket writes to a connection without ever waiting. One goroutine uses it at a time.
type socket struct {
	raw   syscall.RawConn
	bytes []byte
	done  int
	write func(fd uintptr) bool
}

// newSocket returns nil if the connection has ended, or is none of the system's.
func newSocket(conn any) *socket {
	system, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := system.SyscallConn()
	if err != nil {
		return nil
	}
	s := &socket{raw: raw}
	s.write = func(fd uintptr) bool {
		s.done, _ = unix.Write(int(fd), s.bytes) // Whoever writes the rest meets the error.
		return true
	}
	return s
}

// tryWrite writes what there is room for, and returns how much.
func (s *socket) tryWrite(b []byte) int {
	s.bytes, s.done = b, 0
	if s.raw.Write(s.write) != nil {
		return 0
	}
	return max(s.done, 0)
}
