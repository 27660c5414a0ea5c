package agent

import (
	"cmp"
	"context"

	"github.com/weir-ml/weir/agent/internal/process"
)

// recordUsage records the CPU and memory usage of the node until stop is called. Only real processes are measured.
func (a *Agent) recordUsage() (stop func()) {
	if _, ok := a.launcher.(process.Local); !ok {
		return func() {}
	}
	return background(context.Background(), func(ctx context.Context) { a.meter.Run(ctx, a.cfg.Node, a.store, a.reserved, a.logger) })
}

// reserved returns the total reservation of the tasks that have not exited.
func (a *Agent) reserved() (cpuMillis, memoryBytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.tasks {
		if !t.ended {
			size := cmp.Or(t.size, t.spec.GetResources())
			cpuMillis, memoryBytes = cpuMillis+uint64(size.GetCpuMillis()), memoryBytes+size.GetMemoryBytes()
		}
	}
	return cpuMillis, memoryBytes
}
