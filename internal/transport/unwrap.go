package transport

import (
	"net"
	"syscall"
)

// Socket returns the TCP socket that carries a connection of this package. It returns nil for any other connection, such
// as a Unix socket or a gRPC stream.
func Socket(conn net.Conn) syscall.RawConn {
	switch c := conn.(type) {
	case *ClientConn:
		return Socket(c.Conn)
	case *tlsConn:
		return Socket(c.records.Conn)
	case *countingConn:
		return Socket(c.Conn)
	case *net.TCPConn:
		if raw, err := c.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}
