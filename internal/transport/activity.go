package transport

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/transport/linkfail"
)

// pieceBytes is the size of a write if the kernel does not count delivered bytes. Each finished piece shows progress.
const pieceBytes = 64 << 10

// countingConn counts the bytes that cross a connection. Its counters may be read during I/O.
type countingConn struct {
	net.Conn
	direct        io.ReadWriter
	kernelCounts  bool
	read, written atomic.Uint64
}

func newCountingConn(conn net.Conn) *countingConn {
	c := &countingConn{Conn: conn, direct: Direct(conn)}
	_, _, c.kernelCounts = delivery(c)
	return c
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.direct.Read(b)
	c.read.Add(uint64(n))
	return n, err
}

func (c *countingConn) Write(b []byte) (written int, err error) {
	if c.kernelCounts {
		return c.direct.Write(b)
	}
	for written < len(b) && err == nil {
		var n int
		n, err = c.direct.Write(b[written:min(written+pieceBytes, len(b))])
		written += n
		c.written.Add(uint64(n))
	}
	return written, err
}

// SyscallConn returns the socket, if there is one.
func (c *countingConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// Activity returns the progress of the connection. It may be called during I/O. If the kernel does not count acknowledged
// bytes, it uses the number of written bytes instead.
func (c *ClientConn) Activity() linkfail.Activity {
	delivered, _, _ := delivery(c.socket)
	return linkfail.Activity{Received: c.source.read.Load(), Delivered: delivered + c.socket.written.Load()}
}

// HasBacklog reports whether written bytes have yet to leave this machine, so that a ping would wait behind them.
func (c *ClientConn) HasBacklog() bool {
	_, unsent, _ := delivery(c.socket)
	return unsent > 0
}

// RoundTrip returns the shortest round trip that the kernel has measured, or 0.
func (c *ClientConn) RoundTrip() time.Duration { return minRoundTrip(c.socket) }

// LimitRate makes the kernel spread the packets of this connection, so that it sends at most this many bytes per second.
// 0 means no limit. It is only a hint: outside Linux it does nothing.
func (c *ClientConn) LimitRate(bytesPerSecond float64) {
	if bytesPerSecond != c.rateLimit {
		c.rateLimit = bytesPerSecond
		limitRate(c.socket, bytesPerSecond)
	}
}
