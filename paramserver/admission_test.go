package paramserver_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// Each of 12 workers pushes 140 kB to each partition, so all of them must offer.
func TestWorkersWaitForRoom(t *testing.T) {
	const workers, units = 12, 10_000
	const size = 7*units + 2
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		listener, err := network.Listen("a:0")
		if err != nil {
			t.Fatal(err)
		}
		s := start(t, spec(t, units), nil, workers, 2, listener)
		defer s.stop(t)
		s.dial = network.Dial
		for i := range uint32(workers) {
			s.assignment.Workers = append(s.assignment.Workers, &weirv1.Member{TaskId: fmt.Sprintf("run/train/1/worker/%d/1", i), Indices: []uint32{i}})
		}
		s.assign(s.assignment)
		var running sync.WaitGroup
		pulled := make([][]float32, workers)
		step := func(r int) {
			client := s.connect(t, s.assignment, size, failOnSuspicion(t))
			defer client.disconnect()
			pulled[r] = make([]float32, size)
			c := paramserver.Contribution{Subtree: shard.Subtree{Lo: r, Hi: r + 1}, Records: 1, Gradient: slices.Repeat([]float32{float32(r)}, size)}
			if _, err := client.Step(0, []paramserver.Contribution{c}, false, pulled[r]); err != nil {
				t.Error(err)
			}
		}
		observer := s.connect(t, s.assignment, size, failOnSuspicion(t))
		defer observer.disconnect()
		before := make([]float32, size)
		if _, err := observer.Pull(0, before); err != nil {
			t.Fatal(err)
		}
		for r := 1; r < workers; r++ {
			running.Go(func() { step(r) })
		}
		synctest.Wait()
		if missing, err := observer.Missing(0); len(missing) < 3 || err != nil {
			t.Errorf("missing replicas: %v, %v; want several that wait for admission", missing, err)
		}
		if stragglers, err := observer.Stragglers(0); !slices.Equal(stragglers, []uint32{0}) || err != nil {
			t.Errorf("stragglers: %v, %v; want replica 0", stragglers, err)
		}
		step(0)
		running.Wait()
		for r, after := range pulled {
			if change := before[size-1] - after[size-1]; change < 0.549 || change > 0.551 { // mean gradient 5.5, rate 0.1
				t.Errorf("worker %d: a parameter fell by %v, want 0.55", r, change)
			}
		}
	})
}
