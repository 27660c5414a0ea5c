package paramserver

import (
	"math"
	"runtime"
	"runtime/debug"
	gc "runtime/metrics"
	"time"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/training/server"
)

const (
	memoryCheckInterval = time.Second
	// memoryHighWater is the fraction of the memory limit at which a server drops backups. Backups protect against the
	// loss of a server, so they must not make a server run out of memory (B8).
	memoryHighWater = 0.8
)

// watchMemory drops backup copies one at a time before the server reaches its memory limit.
func (s *host) watchMemory() error {
	limit := debug.SetMemoryLimit(-1) // A negative argument only queries the limit.
	if limit == math.MaxInt64 {
		return nil
	}
	live := []gc.Sample{{Name: "/gc/heap/live:bytes"}}
	ticks := time.Tick(memoryCheckInterval)
	for wait.Tick(s.ctx, ticks) {
		gc.Read(live)
		if float64(live[0].Value.Uint64()) < memoryHighWater*float64(limit) {
			continue
		}
		if err := s.dropBackup(); err != nil {
			return err
		}
	}
	return nil
}

// returnGarbage frees the unused memory that the partitions of a large model have left behind, including the memory used
// to load them.
func (s *host) returnGarbage() {
	if s.spec.Model != nil {
		raw.ReturnGarbage(4 * s.spec.Model.NumParameters())
	}
}

// dropBackup frees one backup copy, if there is one.
func (s *host) dropBackup() error {
	g := s.gang.Load()
	if g == nil || !g.Replicated {
		return nil
	}
	var wakeups wakeList
	defer wakeups.wake()
	for _, p := range g.partitions {
		dropped := false
		if err := s.withPartition(p, &wakeups, func(core *server.Partition, out *server.Out) error {
			dropped = core.DropBackup(out)
			return nil
		}); err != nil {
			return err
		}
		if dropped {
			s.cfg.Logger.Warn("dropped a backup copy to free memory", "partition", p.index)
			s.cfg.Faults.At(fault.CopyGivenUp, 0)
			wakeups.wake()
			runtime.GC() // Refresh the live heap size, or the next check would drop another copy.
			return nil
		}
	}
	return nil
}
