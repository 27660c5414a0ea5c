//go:build !linux

package transport

import (
	"io"
	"net"
)

// Direct returns conn. Only on Linux do its system calls bypass the Go scheduler.
func Direct(conn net.Conn) io.ReadWriter { return conn }

type socket struct{}

// newSocket returns nil, because nonblocking writes are implemented only on Linux.
func newSocket(any) *socket { return nil }

func (*socket) tryWrite([]byte) int { return 0 }
