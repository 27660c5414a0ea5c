package paramserver_test

import (
	"context"
	"fmt"
	"net"
	"testing"

	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// BenchmarkStep measures one push and pull over loopback TCP, which is a training step without the gradient
// computation. Bytes count both directions.
func BenchmarkStep(b *testing.B) {
	for _, units := range []int{100, 10_000, 1_000_000} {
		for _, numServers := range []int{1, 2} {
			b.Run(fmt.Sprintf("parameters=%d/servers=%d", 7*units+2, numServers), func(b *testing.B) { benchmarkStep(b, units, numServers, dialTCP) })
		}
	}
}

// BenchmarkStreamedStep is BenchmarkStep over the gRPC fallback.
func BenchmarkStreamedStep(b *testing.B) {
	for _, units := range []int{100, 10_000, 1_000_000} {
		b.Run(fmt.Sprintf("parameters=%d", 7*units+2), func(b *testing.B) { benchmarkStep(b, units, 1, onlyHTTP2(dialTCP, true)) })
	}
}

func benchmarkStep(b *testing.B, units, numServers int, dial func(ctx context.Context, address string) (net.Conn, error)) {
	numParameters := 7*units + 2
	var listeners []net.Listener
	for range numServers {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		listeners = append(listeners, listener)
	}
	s := start(b, spec(b, units), nil, 1, 6, listeners...)
	defer s.stop(b)
	s.dial = dial
	s.assign(s.assignment)
	client := s.connect(b, s.assignment, numParameters, func(taskID, reason string) { b.Errorf("%s: %s", taskID, reason) })
	defer client.disconnect()

	parameters, gradient := make([]float32, numParameters), make([]float32, numParameters)
	contributions := []paramserver.Contribution{{Subtree: shard.Subtree{Lo: 0, Hi: 1}, Records: 32, Gradient: gradient}}
	if _, err := client.Pull(0, parameters); err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(2 * 4 * numParameters))
	b.ReportAllocs()
	step := uint64(0)
	for b.Loop() {
		if _, err := client.Step(step, contributions, false, parameters); err != nil {
			b.Fatal(err)
		}
		step++
	}
}
