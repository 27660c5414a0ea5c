package paramserver_test

import (
	"context"
	"net"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// The connection breaks while the server retains the gradient, because a second replica is missing (W3).
func TestLargeVectorsAreReclaimedWithoutACopy(t *testing.T) {
	listener, err := transport.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, spec(t, numUnits), nil, 2, 1, listener)
	defer s.stop(t)
	s.assign(s.assignment)
	conns := make(chan net.Conn, 2)
	s.dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := transport.Dial(ctx, address)
		conns <- conn
		return conn, err
	}
	first := s.connect(t, s.assignment, numParameters, func(string, string) {})
	defer first.disconnect()
	s.dial = dialTCP
	second := s.connect(t, s.assignment, numParameters, failOnSuspicion(t))
	defer second.disconnect()

	const unused = 100 << 20 // Untouched pages take no memory.
	vectors := first.Vectors(numParameters, numParameters, unused)
	parameters, lent := vectors[0], vectors[1]
	if _, err := first.Pull(0, parameters); err != nil {
		t.Fatal(err)
	}
	initial := slices.Clone(parameters)
	copy(lent, gradient(0, 1, 3)[0].Gradient)
	result := make(chan error, 1)
	go func() {
		_, err := first.Step(0, []paramserver.Contribution{{Subtree: shard.Subtree{Hi: 1}, Records: 1, Gradient: lent}}, false, parameters)
		result <- err
	}()
	for missing := []uint32(nil); len(missing) != 1; {
		if missing, err = second.Missing(0); err != nil {
			t.Fatal(err)
		}
	}
	(<-conns).Close()
	<-conns // The worker connects again once the memory is its own.

	if _, err := second.Step(0, gradient(1, 2, -3), false, make([]float32, numParameters)); err != nil {
		t.Fatal(err)
	}
	if err := <-result; err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(parameters, initial) {
		t.Error("opposite gradients changed the parameters")
	}
	if first.Moves() != 0 {
		t.Error("the worker copied its memory, although the server had unmapped it")
	}
}
