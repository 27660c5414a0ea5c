package front

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// isDisconnected reports whether the client has closed the connection. It peeks at the socket and consumes no data.
func isDisconnected(conn net.Conn) bool {
	_, encrypted := conn.(*tls.Conn)
	sysConn, ok := socketOf(conn).(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sysConn.SyscallConn()
	if err != nil {
		return true
	}
	left := false
	err = raw.Control(func(fd uintptr) {
		next := make([]byte, len(tlsCloseNotify))
		n, _, err := unix.Recvfrom(int(fd), next, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		left = n == 0 && err == nil || err != nil && !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) ||
			encrypted && bytes.Equal(next, tlsCloseNotify)
	})
	return left || err != nil
}

// tlsCloseNotify is the header of a TLS 1.3 close_notify record: 19 encrypted bytes, made up of a 2-byte alert, the
// content type and the authentication tag. No request is that short.
var tlsCloseNotify = []byte{23, 3, 3, 0, 19}

// socketOf unwraps conn down to the network connection.
func socketOf(conn net.Conn) net.Conn {
	for {
		switch c := conn.(type) {
		case *tls.Conn:
			conn = c.NetConn()
		case *handoffConn:
			conn = c.Conn
		default:
			return conn
		}
	}
}
