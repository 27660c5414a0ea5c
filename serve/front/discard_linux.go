package front

import (
	"cmp"
	"errors"
	"io"
	"net"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/serve/mux"
)

// maxDiscardBytes is the maximum number of bytes that one system call drops, and that the socket accumulates for that
// call.
const maxDiscardBytes = 1 << 20

// discardConn drops the next n bytes of a connection. From a TCP socket, MSG_TRUNC does so without copying them; see
// tcp(7). SO_RCVLOWAT saves a wake-up for each part that arrives.
func discardConn(conn net.Conn, n int64) error {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return discardReader(conn, n)
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var failure error
	err = raw.Read(func(fd uintptr) (done bool) {
		if n, failure = discardArrived(int(fd), n); failure == nil {
			failure = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, int(min(max(n, 1), maxDiscardBytes)))
		}
		return n == 0 || failure != nil
	})
	return cmp.Or(err, failure)
}

// discardArrived drops up to n bytes without blocking, and returns how many are left.
func discardArrived(fd int, n int64) (int64, error) {
	buffer := mux.GetBuffer(maxDiscardBytes) // Only its length is used.
	defer mux.PutBuffer(buffer)
	for n > 0 {
		switch dropped, _, err := unix.Recvfrom(fd, buffer[:min(n, maxDiscardBytes)], unix.MSG_TRUNC); {
		case errors.Is(err, unix.EAGAIN):
			return n, nil
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return n, err
		case dropped == 0:
			return n, io.ErrUnexpectedEOF
		default:
			n -= int64(dropped)
		}
	}
	return 0, nil
}
