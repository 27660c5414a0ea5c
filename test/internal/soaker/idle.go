package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"
)

// idleInterval is the time over which idle capacity is measured. A new job needs about as long to show its own load.
const idleInterval = 10 * time.Second

// measureIdleCPUs returns a channel that receives the mean number of idle CPUs during the next idleInterval.
func measureIdleCPUs() <-chan float64 {
	before, idle := readCPUTicks(), make(chan float64, 1)
	time.AfterFunc(idleInterval, func() { idle <- readCPUTicks().idleCPUsSince(before) })
	return idle
}

// cpuTicks is the time that the CPUs have spent since the machine started, in ticks of the kernel's clock.
type cpuTicks struct {
	idle, total uint64
}

// readCPUTicks returns zero on a system without /proc. No CPU then counts as idle, so jobs run one at a time.
func readCPUTicks() cpuTicks {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return cpuTicks{}
	}
	return parseCPUTicks(string(stat))
}

// parseCPUTicks reads the first line of /proc/stat, which proc_stat(5) describes.
func parseCPUTicks(stat string) cpuTicks {
	var user, nice, system, idle, ioWait, irq, softIRQ, steal uint64
	if _, err := fmt.Sscan(strings.TrimPrefix(stat, "cpu"), &user, &nice, &system, &idle, &ioWait, &irq, &softIRQ, &steal); err != nil {
		return cpuTicks{}
	}
	// Waiting for the disk counts as busy, because another job would add to that wait.
	return cpuTicks{idle: idle, total: user + nice + system + idle + ioWait + irq + softIRQ + steal}
}

// idleCPUsSince returns the mean number of idle CPUs between two readings.
func (t cpuTicks) idleCPUsSince(earlier cpuTicks) float64 {
	if t.total <= earlier.total || t.idle < earlier.idle {
		return 0
	}
	return float64(runtime.NumCPU()) * float64(t.idle-earlier.idle) / float64(t.total-earlier.total)
}
