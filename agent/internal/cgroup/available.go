// Package cgroup limits the CPU and memory of tasks with Linux control groups, v1 or v2, and detects the resources that
// are available to a node. It does not supervise processes; package process does.
//
// Start with Open, Manager and Group. On macOS, Open fails and a nil Manager creates no cgroups.
package cgroup

import (
	"fmt"
	"os"
	"runtime"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Available returns the CPUs that this process may use and the memory that is currently free, within the limits of its
// cgroups.
func Available() (*weirv1.Resources, error) {
	memory, err := freeMemory(os.DirFS("/"))
	if err != nil {
		return nil, fmt.Errorf("agent: read the available memory: %w", err)
	}
	millis, err := cpuMillis(os.DirFS("/"), runtime.NumCPU())
	if err != nil {
		return nil, fmt.Errorf("agent: read the CPU quota: %w", err)
	}
	return &weirv1.Resources{CpuMillis: millis, MemoryBytes: memory}, nil
}
