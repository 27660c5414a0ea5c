package agent

import (
	"fmt"
	"os"
	"runtime"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Available returns the CPUs that this process may use and the memory that is currently free, within the limits of its
// cgroups.
func Detect() (*weirv1.Resources, error) {
	memory, err := freeMemory(os.DirFS("/"))
	if err != nil {
		return nil, fmt.Errorf("agent: read the available memory: %w", err)
	}
	return &weirv1.Resources{CpuMillis: cpuMillis(os.DirFS("/"), runtime.NumCPU()), MemoryBytes: memory}, nil
}
