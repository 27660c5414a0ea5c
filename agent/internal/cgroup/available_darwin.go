package cgroup

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// cpuMillis returns the usable CPU capacity in thousandths of a CPU.
func cpuMillis(_ fs.FS, cpus int) (uint32, error) { return uint32(cpus) * 1000, nil }

// freeMemory returns three quarters of the physical memory, because macOS does not report how much is reclaimable.
func freeMemory(fs.FS) (uint64, error) {
	total, err := unix.SysctlUint64("hw.memsize")
	return total / 4 * 3, err
}
