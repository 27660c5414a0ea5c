package process

import (
	"bytes"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/procfs"
)

// forkedPrograms tracks the programs that the fork server started for a task. They are not descendants of the task's
// process. It maps each PID to its CPU time, in clock ticks, at the last sample.
type forkedPrograms map[int]uint64

// ticksPerSecond is USER_HZ, which Linux fixes at 100.
const ticksPerSecond = 100

// sample records the CPU time of the children of parent that are in the process group, and returns their private memory
// in bytes. Memory inherited from the fork server is not charged. parent is 0 if there is no fork server.
func (f forkedPrograms) sample(parent, group int) (bytesUsed uint64) {
	if parent == 0 {
		return 0
	}
	var serverBytes uint64
	for _, pid := range procfs.Children(parent) {
		if pgid, err := unix.Getpgid(pid); err != nil || pgid != group {
			continue
		}
		if serverBytes == 0 {
			if fields := statm(parent); fields != nil {
				serverBytes = privateMemory(fields)
			}
		}
		used, ticks := treeUsage(pid)
		bytesUsed += used - min(serverBytes, used)
		f[pid] = max(f[pid], ticks)
	}
	return bytesUsed
}

// sharedShare returns the shared memory that is attributed to the programs still in the process group.
func (f forkedPrograms) sharedShare(group int, shares shareCache) (bytesUsed uint64) {
	for pid := range f {
		if pgid, err := unix.Getpgid(pid); err == nil && pgid == group {
			bytesUsed += shares.of(pid)
		}
	}
	return bytesUsed
}

// cpuSeconds returns the total CPU time of all programs that were ever sampled.
func (f forkedPrograms) cpuSeconds() float64 {
	var sum uint64
	for _, t := range f {
		sum += t
	}
	return float64(sum) / ticksPerSecond
}

// cpuTicks returns the user and system CPU time of a process, and of the children that it has reaped.
func cpuTicks(pid int) (ticks uint64) {
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // starts at field 3, the state
	if len(fields) < 15 {
		return 0
	}
	for _, field := range fields[11:15] { // utime, stime, cutime and cstime
		n, _ := strconv.ParseUint(string(field), 10, 64)
		ticks += n
	}
	return ticks
}
