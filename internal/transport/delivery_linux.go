package transport

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// delivery returns how many bytes the peer of a TCP connection has acknowledged, and how many are not sent yet.
func delivery(conn syscall.Conn) (acknowledged, unsent uint64, ok bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, 0, false
	}
	_ = raw.Control(func(fd uintptr) { // It fails only for a closed connection.
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			acknowledged, unsent = info.Bytes_acked, uint64(info.Notsent_bytes)
		}
	})
	return acknowledged, unsent, acknowledged > 0 // Linux counts the SYN. Some sandboxes count nothing.
}
