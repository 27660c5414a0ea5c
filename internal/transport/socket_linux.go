package transport

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socket performs nonblocking writes to a connection. It is not safe for concurrent use.
type socket struct {
	raw   syscall.RawConn
	bytes []byte
	done  int
	write func(fd uintptr) bool
}

// newSocket returns nil if conn is closed or is not an operating system socket.
func newSocket(conn any) *socket {
	sysConn, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sysConn.SyscallConn()
	if err != nil {
		return nil
	}
	s := &socket{raw: raw}
	s.write = func(fd uintptr) bool {
		// See Direct. The blocking write of the remainder reports any error.
		done, _, _ := unix.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(unsafe.SliceData(s.bytes))), uintptr(min(len(s.bytes), maxDirectBytes)))
		s.done = int(done)
		return true
	}
	return s
}

// tryWrite writes as much of b as fits in the socket buffer, and returns the number of bytes written.
func (s *socket) tryWrite(b []byte) int {
	s.bytes, s.done = b, 0
	if s.raw.Write(s.write) != nil {
		return 0
	}
	return max(s.done, 0)
}
