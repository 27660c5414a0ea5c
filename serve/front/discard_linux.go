package front

import (
	"cmp"
	"errors"
	"io"
	"net"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/serve/mux"
)

// discardConn drops the next n bytes of a connection. From a TCP socket, MSG_TRUNC does so without copying them; see
// tcp(7).
func discardConn(conn net.Conn, n int64) error {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return discardReader(conn, n)
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	buffer := mux.GetBuffer(mux.SmallBytes) // Only its length is used.
	defer mux.PutBuffer(buffer)
	var failure error
	err = raw.Read(func(fd uintptr) (done bool) {
		for n > 0 && failure == nil {
			switch dropped, _, err := unix.Recvfrom(int(fd), buffer[:min(n, int64(len(buffer)))], unix.MSG_TRUNC); {
			case errors.Is(err, unix.EAGAIN):
				return false
			case errors.Is(err, unix.EINTR):
			case err != nil:
				failure = err
			case dropped == 0:
				failure = io.ErrUnexpectedEOF
			default:
				n -= int64(dropped)
			}
		}
		return true
	})
	return cmp.Or(err, failure)
}
