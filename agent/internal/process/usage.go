package process

import (
	"runtime"
	"time"
)

// ReportsUsage is true on systems where Local calls Launch.Observe while a process runs.
const ReportsUsage = runtime.GOOS == "linux"

// Usage is a report about a process and its descendants.
type Usage struct {
	PID int
	// CPUSeconds is the CPU time used since the previous report, Elapsed ago.
	CPUSeconds float64
	Elapsed    time.Duration
	// MemoryBytes is the current private memory plus the processes' portion of shared memory.
	MemoryBytes uint64
	// IsFinal marks the last report, which has the rest of the CPU time and no memory.
	IsFinal bool
}

// usageReporter turns readings of the total CPU time of a process tree into reports. One goroutine uses it at a time.
type usageReporter struct {
	observe func(Usage) // may be nil
	// total is the previous reading, taken at readAt.
	total  float64
	readAt time.Time
	// dropped is set if the last reading was below total.
	dropped bool
}

// sample reports a reading.
//
// The total drops for one reading if a child is reaped after its parent was read but before the child is read. The next
// reading would then charge the child's whole lifetime again. The total drops permanently if a process is orphaned. A
// lower reading is therefore ignored until the next one confirms it.
func (r *usageReporter) sample(pid int, cpuSeconds float64, memoryBytes uint64, now time.Time) {
	if r.observe == nil || !now.After(r.readAt) {
		return
	}
	r.dropped = cpuSeconds < r.total && !r.dropped
	if r.dropped {
		return
	}
	r.observe(Usage{PID: pid, CPUSeconds: max(cpuSeconds-r.total, 0), Elapsed: now.Sub(r.readAt), MemoryBytes: memoryBytes})
	r.total, r.readAt = cpuSeconds, now
}

// finish sends the last report. cpuSeconds is the total at the exit, or 0 if it is unknown.
func (r *usageReporter) finish(pid int, cpuSeconds float64) {
	if r.observe != nil {
		r.observe(Usage{PID: pid, CPUSeconds: max(cpuSeconds-r.total, 0), Elapsed: time.Since(r.readAt), IsFinal: true})
	}
}
