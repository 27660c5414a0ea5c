package transport

import (
	"math"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// control calls f with the socket of a connection, if it has one and is open.
func control(conn syscall.Conn, f func(fd int)) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}

// tcpInfo returns the kernel's statistics of a connection, which are zero unless it uses TCP.
func tcpInfo(conn syscall.Conn) (info unix.TCPInfo) {
	control(conn, func(fd int) {
		if known, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = *known
		}
	})
	return info
}

// delivery returns how many bytes the peer of a TCP connection has acknowledged, and how many are not sent yet.
func delivery(conn syscall.Conn) (acknowledged, unsent uint64, ok bool) {
	info := tcpInfo(conn)
	return info.Bytes_acked, uint64(info.Notsent_bytes), info.Bytes_acked > 0 // Linux counts the SYN. Some sandboxes count nothing.
}

func minRoundTrip(conn syscall.Conn) time.Duration {
	return time.Duration(tcpInfo(conn).Min_rtt) * time.Microsecond
}

func limitRate(conn syscall.Conn, bytesPerSecond float64) {
	limit := -1 // none
	if bytesPerSecond >= 1 && bytesPerSecond < math.MaxInt32 {
		limit = int(bytesPerSecond)
	}
	control(conn, func(fd int) { _ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, limit) })
}
