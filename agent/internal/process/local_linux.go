package process

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/procfs"
)

func sysProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// lowerPriority raises the nice value of the calling thread, which the processes that it starts inherit.
func lowerPriority(increment int) {
	// The system call returns 20 minus the nice value, so that the result is never negative.
	if priority, err := unix.Getpriority(unix.PRIO_PROCESS, 0); err == nil {
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, min(20-priority+increment, 19)) // needs no privileges
	}
}

// unshareUmask gives the calling thread a private umask, and reports whether that succeeded. The thread must exit with
// its goroutine.
func unshareUmask() bool { return unix.Unshare(unix.CLONE_FS) == nil }

// onMainThread reports whether the caller runs on the process's main thread.
func onMainThread() bool { return unix.Gettid() == unix.Getpid() }

// setRlimits disables core dumps and limits the open files of a process. A child that it forks before this call
// inherits the agent's limits.
func setRlimits(pid int) {
	_ = unix.Prlimit(pid, unix.RLIMIT_CORE, &unix.Rlimit{}, nil) // fails only if the process has exited
	var files unix.Rlimit
	if unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &files) == nil && files.Max > taskOpenFiles {
		files = unix.Rlimit{Cur: min(files.Cur, taskOpenFiles), Max: taskOpenFiles}
		_ = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &files, nil) // fails only if the process has exited
	}
}

// AwaitChild blocks until a child process exits, without reaping it. Until it is reaped, its PID and process group id
// cannot be reused.
func AwaitChild(pid int) {
	for {
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err != unix.EINTR {
			return
		}
	}
}

// KillStrays kills the descendants of the commands of a crashed agent that used this task directory. The parent-death
// signal killed the commands, but not their children, which are identified by their environment.
func KillStrays(directory string) {
	marker := []byte("WEIR_OUTPUTS=" + directory + "/")
	// Repeat until nothing is found: a process takes a moment to die, and may fork meanwhile.
	const maxAttempts = 100
	for range maxAttempts {
		found := false
		environments, _ := filepath.Glob("/proc/[0-9]*/environ") // fails only for an invalid pattern
		for _, path := range environments {
			// The read fails for processes that have exited or belong to other users.
			environment, _ := os.ReadFile(path)
			if !bytes.HasPrefix(environment, marker) && !bytes.Contains(environment, append([]byte{0}, marker...)) {
				continue
			}
			if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil && unix.Kill(pid, unix.SIGKILL) == nil {
				found = true
			}
		}
		if !found {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// statm returns the fields of /proc/PID/statm (total, resident, shared and more, in pages), or nil if the process has
// exited.
func statm(pid int) [][]byte {
	content, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/statm") // empty after the exit
	if fields := bytes.Fields(content); len(fields) >= 3 {
		return fields
	}
	return nil
}

// privateMemory returns the resident bytes that are not shared, given the fields of statm.
func privateMemory(fields [][]byte) uint64 {
	resident, _ := strconv.ParseUint(string(fields[1]), 10, 64)
	shared, _ := strconv.ParseUint(string(fields[2]), 10, 64)
	return (resident - min(shared, resident)) * uint64(os.Getpagesize())
}

const (
	memoryInterval = 500 * time.Millisecond
	// samplesPerShare is the number of samples between two measurements of shared memory.
	samplesPerShare = 4
	// samplesPerWalk bounds the age of an entry in a shareCache.
	samplesPerWalk = 64
)

// watchMemory samples a task's memory until stop is closed, and kills the task if it runs out of memory.
func (c *child) watchMemory(stop <-chan struct{}) (use memoryUse) {
	ticks := time.Tick(memoryInterval)
	var kills uint64 // machine-wide count, used only without a cgroup
	if c.group == nil {
		kills = oomKills()
	}
	programs := make(forkedPrograms)
	defer func() { use.forkedSeconds = programs.cpuSeconds() }()
	if c.command == nil { // An earlier agent has reported what an adopted process has used so far.
		_, cpu := treeUsage(c.PID())
		c.usage.total = float64(cpu) / ticksPerSecond
	}
	var shared uint64 // used only without a cgroup
	shares := make(shareCache)
	for samples := 0; ; samples++ {
		use.limit = c.memory.Load()
		select {
		case <-stop:
			if c.group == nil {
				// An OOM kill since the last sample is attributed to this process if it died of SIGKILL.
				use.oomKilled = oomKills() > kills
				use.machine = !c.contained || use.limit == 0
				return use
			}
			var limited bool
			use.oomKilled, limited = c.group.OutOfMemory()
			use.attributed, use.machine = true, !limited
			return use
		case <-ticks:
			if latest := oomKills(); latest != kills && !isKilled(c.PID()) { // A victim may take long to release its memory.
				kills = latest
			}
		}
		used, cpu := treeUsage(c.PID())
		used += programs.sample(c.forkServer.PID(), c.PID())
		if c.group != nil && !c.sharesGroup {
			used += c.group.SharedBytes()
		}
		if samples%samplesPerWalk == 0 {
			clear(shares)
		}
		if c.group == nil && samples%samplesPerShare == 0 {
			shared = shares.of(c.PID()) + programs.sharedShare(c.PID(), shares)
		}
		// The share depends on what other tasks have mapped, so it is reported but not enforced.
		c.usage.sample(c.PID(), float64(cpu)/ticksPerSecond+programs.cpuSeconds(), used+shared, time.Now())
		use.peak = max(use.peak, used+shared)
		if c.group != nil {
			if killed, _ := c.group.OutOfMemory(); killed {
				// The kernel may have killed only one process, and the others could mistake that for the end of their
				// input.
				c.Signal(unix.SIGKILL)
			}
			continue
		}
		// An address space limit would not work: a Go program reserves far more than it touches.
		if allowed := use.limit + use.limit/4; use.limit > 0 && used > allowed && used > allowed+duplicateBytes(c.PID()) {
			c.Signal(unix.SIGKILL)
			use.oomKilled, use.attributed = true, true
			return use
		}
	}
}

// treeUsage returns the private memory and the CPU time of a process and its descendants. The memory excludes
// file-backed pages, which are reclaimable, and shared pages, which would be counted twice.
func treeUsage(pid int) (bytesUsed, ticks uint64) {
	fields := statm(pid)
	if fields == nil {
		return 0, 0
	}
	bytesUsed, ticks = privateMemory(fields), cpuTicks(pid)
	for _, child := range procfs.Children(pid) {
		childBytes, childTicks := treeUsage(child)
		bytesUsed, ticks = bytesUsed+childBytes, ticks+childTicks
	}
	return bytesUsed, ticks
}

// duplicateBytes returns the part of treeUsage that counts a page more than once, because a fork, such as the worker of a data loader,
// still shares it with its parent. This walks the page tables, so call it only to confirm that a task exceeds its limit.
func duplicateBytes(pid int) (duplicate uint64) {
	rollup, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/smaps_rollup") // empty after the exit
	resident, proportional := kibibytes(rollup, "Anonymous"), kibibytes(rollup, "Pss_Anon")
	if proportional > 0 && proportional < resident {
		duplicate = (resident - proportional) << 10
	}
	for _, child := range procfs.Children(pid) {
		duplicate += duplicateBytes(child)
	}
	return duplicate
}

// kibibytes returns a field of a file in /proc/PID, or 0 if the kernel lacks the field.
func kibibytes(content []byte, field string) uint64 {
	_, rest, _ := bytes.Cut(content, []byte("\n"+field+":"))
	number, _, _ := bytes.Cut(rest, []byte("kB"))
	size, _ := strconv.ParseUint(string(bytes.TrimSpace(number)), 10, 64)
	return size
}

// shareCache has the shared memory of processes, by ID. Measuring a share walks the page tables, which takes several percent
// of a CPU for a large job, so it is repeated only if the process has mapped or unmapped pages.
type shareCache map[int]sharedMemory

type sharedMemory struct{ mappedKiB, shareKiB uint64 }

// of returns the shared memory of a process and its descendants, with each page divided among the processes
// that map it. The shares of a job's tasks therefore add up to their shared memory.
func (shares shareCache) of(pid int) (bytesUsed uint64) {
	read := func(file string) []byte {
		content, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/" + file) // empty after the exit
		return content
	}
	if mapped := kibibytes(read("status"), "RssShmem"); mapped != shares[pid].mappedKiB {
		shares[pid] = sharedMemory{mapped, kibibytes(read("smaps_rollup"), "Pss_Shmem")}
	}
	bytesUsed = shares[pid].shareKiB << 10
	for _, child := range procfs.Children(pid) {
		bytesUsed += shares.of(child)
	}
	return bytesUsed
}

// isKilled reports whether a process has received SIGKILL, or is gone. The signal stays pending until the process is reaped.
func isKilled(pid int) bool {
	status, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	_, rest, _ := strings.Cut(string(status), "\nShdPnd:\t")
	mask, _, _ := strings.Cut(rest, "\n")
	pending, _ := strconv.ParseUint(mask, 16, 64) // 0 if the kernel does not report it
	return err != nil || pending&(1<<(unix.SIGKILL-1)) != 0
}

// oomKills returns the number of OOM kills since boot, or 0 if the kernel does not report it.
func oomKills() uint64 {
	vmstat, _ := os.ReadFile("/proc/vmstat")
	_, rest, _ := bytes.Cut(vmstat, []byte("\noom_kill "))
	number, _, _ := bytes.Cut(rest, []byte("\n"))
	kills, _ := strconv.ParseUint(string(number), 10, 64)
	return kills
}
