package stopwatch

import (
	"io"
	"net"
	"testing"

	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// distantConn reports that its peer is on another machine.
type distantConn struct{ net.Conn }

func (distantConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func TestTrafficOfStepsIsCounted(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	must(err)
	defer client.Close()
	server, err := listener.Accept()
	must(err)
	defer server.Close()
	socket, err := client.(*net.TCPConn).SyscallConn()
	must(err)
	transfer := func(from, to net.Conn, bytes int) {
		_, err := from.Write(make([]byte, bytes))
		must(err)
		_, err = io.ReadFull(to, make([]byte, bytes))
		must(err)
	}
	exchange := func() { // The response acknowledges the request.
		transfer(client, server, 1000)
		transfer(server, client, 300)
	}

	m, local := NewMeter(timing.Other), NewMeter(timing.Other)
	m.Watch(distantConn{client}, socket)
	local.Watch(client, socket)
	for version := range uint64(3) { // The first step belongs to phase Start.
		exchange()
		m.Step(version, 1)
		local.Step(version, 1)
	}
	if got := m.Take().Timing.Traffic; got.GetSentBytes() != 2000 || got.ReceivedBytes != 600 || got.Segments < 2 || got.RoundTripSeconds <= 0 {
		t.Errorf("two steps: %v", got)
	}
	if got := local.Take().Timing.Traffic; got == nil || got.SentBytes > 0 {
		t.Errorf("a connection within the machine: %v", got)
	}
	must(client.Close())
	if got := m.Take().Timing.Traffic; got.GetSentBytes() > 0 || len(m.sockets.last) > 0 {
		t.Errorf("a closed connection is still watched: %v", got)
	}
	m.Watch(distantConn{server}, nil)
	if m.Take().Timing.Traffic != nil {
		t.Error("traffic is reported although a connection cannot be measured")
	}
}
