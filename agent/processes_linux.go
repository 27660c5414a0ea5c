package agent

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// lowerPriority makes the calling thread, and the processes that it starts from now on, yield to others.
func lowerPriority(by int) {
	// The system call returns 20 less the nice value, so that it is never negative.
	if priority, err := unix.Getpriority(unix.PRIO_PROCESS, 0); err == nil {
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, min(20-priority+by, 19)) // allowed to everybody
	}
}

// ownUmask gives the calling thread a umask of its own, where the system allows that. The thread must end with its goroutine.
func ownUmask() bool { return unix.Unshare(unix.CLONE_FS) == nil }

// onFirstThread reports whether the caller runs on the thread that the process began with.
func onFirstThread() bool { return unix.Gettid() == unix.Getpid() }

// limit bounds what the process and its children may take. They inherited the agent's limits, so that a child that is
// faster than this call has at most as much as the agent.
func limit(pid int) {
	_ = unix.Prlimit(pid, unix.RLIMIT_CORE, &unix.Rlimit{}, nil) // fails only if the process has ended
	var files unix.Rlimit
	if unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &files) == nil && files.Max > taskOpenFiles {
		files = unix.Rlimit{Cur: min(files.Cur, taskOpenFiles), Max: taskOpenFiles}
		_ = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &files, nil) // as above
	}
}

// awaitExit returns when the process has ended, and leaves it to be reaped: until then its number, which is also that of
// its group, is not given to another one.
func awaitExit(pid int) {
	for {
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err != unix.EINTR {
			return
		}
	}
}

// killStrays ends what the commands of an agent that used this directory have started. The kernel ended the commands
// themselves, but not their children. They are known by their environment.
func killStrays(directory string) {
	mark := []byte("WEIR_OUTPUTS=" + directory + "/")
	// Again after each find: a process takes a moment to die, and may have forked in the meantime.
	const tries = 100
	for range tries {
		found := false
		environments, _ := filepath.Glob("/proc/[0-9]*/environ") // fails for no valid pattern
		for _, path := range environments {
			// Neither processes of others nor dead ones can be read.
			environment, _ := os.ReadFile(path)
			if !bytes.HasPrefix(environment, mark) && !bytes.Contains(environment, append([]byte{0}, mark...)) {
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

// statm returns what the kernel says of the memory of a process, in pages: total, resident, shared and more; nil after its end.
func statm(pid int) [][]byte {
	content, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/statm") // see above
	if fields := bytes.Fields(content); len(fields) >= 3 {
		return fields
	}
	return nil
}

// ownMemory returns what a process has for itself, by the fields of its statm.
func ownMemory(fields [][]byte) uint64 {
	resident, _ := strconv.ParseUint(string(fields[1]), 10, 64)
	shared, _ := strconv.ParseUint(string(fields[2]), 10, 64)
	return (resident - min(shared, resident)) * uint64(os.Getpagesize())
}

const memoryInterval = 500 * time.Millisecond

// watchMemory looks at the memory of a task until stop is closed, and kills a task that had too little.
func (p *process) watchMemory(stop <-chan struct{}) (use memoryUse) {
	ticker := time.NewTicker(memoryInterval)
	defer ticker.Stop()
	var kills uint64 // of the whole machine; a group counts its own
	if p.group == nil {
		kills = kernelKills()
	}
	programs := make(forkedPrograms)
	defer func() { use.programs = programs.seconds() }()
	for {
		use.asked = p.memory.Load()
		select {
		case <-stop:
			if p.group == nil {
				// Somebody on this machine was killed since the last look: if this process was killed, it was this one.
				use.exceeded, use.machine = kernelKills() > kills, true
				return use
			}
			var limited bool
			use.exceeded, limited = p.group.outOfMemory()
			use.certain, use.machine = true, !limited
			return use
		case <-ticker.C:
			kills = kernelKills()
		}
		used := treeMemory(p.PID()) + programs.look(p.parent.PID(), p.PID())
		use.peak = max(use.peak, used)
		if p.group != nil {
			if killed, _ := p.group.outOfMemory(); killed {
				// The kernel may have killed one process only, and the others could take that for the end of their input.
				p.Signal(unix.SIGKILL)
			}
			continue
		}
		// Address space limits are of no use here: a Go program reserves far more than it touches.
		if use.asked > 0 && used > use.asked+use.asked/4 {
			p.Signal(unix.SIGKILL)
			use.exceeded, use.certain = true, true
			return use
		}
	}
}

// treeMemory returns how many bytes a process and its descendants have for themselves. File and shared pages are left out:
// the kernel can take the former back, and the latter would count twice.
func treeMemory(pid int) uint64 {
	fields := statm(pid)
	if fields == nil {
		return 0
	}
	bytesUsed := ownMemory(fields)

	directory := "/proc/" + strconv.Itoa(pid)
	threads, _ := os.ReadDir(directory + "/task")
	for _, thread := range threads {
		children, _ := os.ReadFile(directory + "/task/" + thread.Name() + "/children")
		for _, child := range bytes.Fields(children) {
			if child, err := strconv.Atoi(string(child)); err == nil {
				bytesUsed += treeMemory(child)
			}
		}
	}
	return bytesUsed
}

// kernelKills counts the processes that the kernel has killed for want of memory since the machine started; 0 if it does
// not say.
func kernelKills() uint64 {
	statistics, _ := os.ReadFile("/proc/vmstat")
	_, rest, _ := bytes.Cut(statistics, []byte("\noom_kill "))
	number, _, _ := bytes.Cut(rest, newline)
	kills, _ := strconv.ParseUint(string(number), 10, 64)
	return kills
}
