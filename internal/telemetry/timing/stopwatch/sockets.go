package stopwatch

import (
	"net"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// counters is the kernel's account of one TCP connection since it was opened.
type counters struct {
	sentBytes, receivedBytes  uint64
	segments, retransmissions uint32 // They wrap around.
	// roundTrip is the minimum round-trip time of the last few minutes. deliveryRate is the latest delivery rate, in
	// bytes per second. Each is 0 if unknown.
	roundTrip    time.Duration
	deliveryRate uint64
}

// sockets holds the watched connections with their last counters, and their traffic since the last report.
type sockets struct {
	last    map[syscall.RawConn]counters
	traffic *weirv1.Traffic
	// isIncomplete is set once a connection that may leave the machine could not be watched.
	isIncomplete bool
}

// Watch adds the traffic of a connection to the reports until the connection is closed. It ignores connections within
// this machine (TM7). socket is the socket that underlies conn. If socket is nil, the traffic is unknown, and the meter
// stops reporting traffic.
func (m *Meter) Watch(conn net.Conn, socket syscall.RawConn) {
	if m == nil || isLocal(conn) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if socket == nil {
		m.sockets.isIncomplete = true
	} else if c, ok := readCounters(socket); ok {
		m.sockets.last[socket] = c
	}
}

func isLocal(conn net.Conn) bool {
	switch local := conn.LocalAddr().(type) {
	case *net.UnixAddr:
		return true
	case *net.TCPAddr:
		remote, ok := conn.RemoteAddr().(*net.TCPAddr)
		return ok && (remote.IP.IsLoopback() || remote.IP.Equal(local.IP))
	}
	return false
}

// takeTraffic returns the traffic since its last call, or nil if that is unknown.
func (m *Meter) takeTraffic() *weirv1.Traffic {
	m.sampleSockets()
	t := m.sockets.traffic
	m.sockets.traffic = new(weirv1.Traffic)
	if !hasCounters || m.sockets.isIncomplete {
		return nil
	}
	return t
}

// sampleSockets accounts for the traffic since its last call, and forgets the closed sockets. It discards the traffic of
// phase Start, which belongs to no counted step.
func (m *Meter) sampleSockets() {
	s, farthest := &m.sockets, time.Duration(0)
	for socket, last := range s.last {
		now, ok := readCounters(socket)
		if !ok {
			delete(s.last, socket)
			continue
		}
		s.last[socket] = now
		if m.active&(1<<timing.Start) != 0 {
			continue
		}
		t, sent := s.traffic, now.sentBytes-last.sentBytes
		t.SentBytes = t.SentBytes + sent
		t.ReceivedBytes = t.ReceivedBytes + now.receivedBytes - last.receivedBytes
		t.Segments = t.Segments + uint64(now.segments-last.segments)
		t.Retransmissions = t.Retransmissions + uint64(now.retransmissions-last.retransmissions)
		if now.deliveryRate > 0 {
			t.DeliverySeconds += float64(sent) / float64(now.deliveryRate)
		}
		farthest = max(farthest, now.roundTrip)
	}
	if farthest > 0 {
		s.traffic.Samples, s.traffic.RoundTripSeconds = s.traffic.Samples+1, s.traffic.RoundTripSeconds+farthest.Seconds()
	}
}
