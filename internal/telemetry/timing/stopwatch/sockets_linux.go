package stopwatch

import (
	"math"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const hasCounters = true

// readCounters returns false if the socket is closed. It does not wait for a read or a write that is in progress.
func readCounters(socket syscall.RawConn) (c counters, ok bool) {
	_ = socket.Control(func(fd uintptr) { // ok stays false after an error.
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		ok = err == nil
		if !ok {
			return
		}
		c = counters{
			sentBytes: info.Bytes_acked, receivedBytes: info.Bytes_received, segments: info.Data_segs_out, retransmissions: info.Total_retrans,
			deliveryRate: info.Delivery_rate,
		}
		if info.Min_rtt != math.MaxUint32 { // the value before the first measurement
			c.roundTrip = time.Duration(info.Min_rtt) * time.Microsecond
		}
	})
	return c, ok
}
