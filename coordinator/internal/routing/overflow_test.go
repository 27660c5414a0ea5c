package routing

import (
	"fmt"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state/stateview"
)

func TestOverflowPoolTakesOnlyFreeMemory(t *testing.T) {
	const mib = 1 << 20
	type capacity = stateview.OverflowCapacity
	running := func(memory, inPlace, elsewhere uint64) capacity {
		return capacity{Memory: memory * mib, MaxInPlace: inPlace * mib, MaxElsewhere: elsewhere * mib}
	}
	for _, c := range []struct {
		name    string
		needs   []uint64 // MiB; a version of 1024 MiB needs a process of 1344 MiB
		crashes int
		pool    capacity
		elapsed time.Duration
		want    string
	}{
		{name: "starts small if the size is unknown", needs: []uint64{0}, pool: running(0, 4096, 4096), want: "1 of 256"},
		{name: "starts with the size that is needed", needs: []uint64{1024}, pool: running(0, 4096, 4096), want: "1 of 1344"},
		{name: "grows in place", needs: []uint64{1024}, pool: running(256, 4096, 4096), want: "1 of 1344"},
		{name: "never shrinks", needs: []uint64{0}, pool: running(1344, 4096, 4096)},
		{name: "moves to a larger node", needs: []uint64{1024}, pool: running(256, 512, 4096), want: "0 of 0"},
		{name: "stays if no node is large enough", needs: []uint64{1024}, pool: running(256, 512, 512)},
		{name: "a huge version does not block another", needs: []uint64{1 << 20, 1024}, pool: running(0, 4096, 4096), want: "1 of 1344"},
		{name: "does not start on full nodes", needs: []uint64{0}, pool: running(0, 100, 100)},
		{name: "doubles after a crash", needs: []uint64{0}, crashes: 1, pool: running(256, 8192, 8192), want: "1 of 512"},
		{name: "doubles only three times", needs: []uint64{0}, crashes: 5, pool: running(256, 8192, 8192), want: "1 of 2048"},
		{name: "stops when idle", needs: []uint64{0}, pool: running(256, 4096, 4096), elapsed: idleTime, want: "0 of 0"},
		{name: "stops for a deployment", needs: []uint64{0}, pool: capacity{Memory: mib, DeploymentWaits: true}, want: "0 of 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var o overflow
			now := time.Unix(1e9, 0)
			for _, need := range c.needs {
				o.recordLoad(&weirv1.OverflowLoad{MemoryBytes: need * mib}, now)
			}
			for i := range c.crashes {
				o.recordOutOfMemory(256 * mib << i)
			}
			got := ""
			if size := o.next(c.pool, now.Add(c.elapsed)); size != nil {
				got = fmt.Sprintf("%d of %d", size.Processes, size.Resources.GetMemoryBytes()/mib)
			}
			if got != c.want {
				t.Errorf("resize %q, want %q", got, c.want)
			}
		})
	}
}

func TestOverflowProcessYieldsToADeployment(t *testing.T) {
	s := newHarness(t, 1<<30)
	s.apply(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: &weirv1.Node{
		Name: "n1", Gateway: "n1:8000", Edition: uint32(edition.Newest), Capacity: &weirv1.Resources{CpuMillis: 2000, MemoryBytes: 1 << 30},
	}}})
	now := time.Now()
	decide := func() {
		if size := s.overflow.next(stateview.CapacityOfOverflow(s.machine), now); size != nil {
			if err := s.apply(sizeEntry(size)); err != nil {
				t.Fatal(err)
			}
		}
		s.settle()
	}
	numProcesses := func(pool string) int { return len(s.pools[pool].Processes) }

	s.NoteRequests(&weirv1.ServingLoad{Overflow: &weirv1.OverflowLoad{MemoryBytes: 700 << 20}}, now)
	decide()
	s.deploy("a", 1, "")
	if err := s.apply(sizeEntry(&weirv1.PoolSize{Pool: route.Shared, Processes: 1})); err != nil {
		t.Fatal(err)
	}
	if numProcesses(route.Overflow) != 1 || numProcesses(route.Shared) != 0 {
		t.Fatalf("want only the overflow process, which fills the node: %v", s.table.Pools)
	}
	decide()
	decide()
	if numProcesses(route.Overflow) != 0 || numProcesses(route.Shared) != 1 {
		t.Errorf("want only the deployment's process: %v", s.table.Pools)
	}
}
