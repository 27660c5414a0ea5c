package stall

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/weir-ml/weir/agent/internal/procfs"
	"github.com/weir-ml/weir/agent/internal/taskenv"
)

// maxProcesses bounds the descendants of a command that are examined.
const maxProcesses = 1024

// proc is a process as /proc describes it.
type proc struct {
	pid  int
	name string
	// state is the letter that ps shows: T if it is stopped by a signal, t by a debugger, D in uninterruptible sleep.
	state byte
	// rank is the value of RANK. worker identifies the torchrun worker that the process belongs to, if any.
	rank, worker string
}

func (p proc) path(name string) string { return "/proc/" + strconv.Itoa(p.pid) + "/" + name }

func (p proc) read(name string) string {
	content, _ := os.ReadFile(p.path(name)) // empty after the exit
	return string(content)
}

func (p proc) isStopped() bool { return p.state == 'T' || p.state == 't' }

func (p proc) signal(signal syscall.Signal) {
	_ = syscall.Kill(p.pid, signal) // fails only after the exit
}

// processTree returns a process and its descendants, parents first. It is empty on systems without /proc.
func processTree(pid int) (tree []proc) {
	for pids := []int{pid}; len(pids) > 0 && len(tree) < maxProcesses; pids = pids[1:] {
		p := proc{pid: pids[0]}
		stat := p.read("stat") // "PID (NAME) STATE …", where NAME may contain parentheses
		start := strings.IndexByte(stat, '(')
		end := strings.LastIndexByte(stat, ')')
		if start < 0 || end < start || end+2 >= len(stat) || stat[end+2] == 'Z' {
			continue
		}
		environment := strings.Split(p.read("environ"), "\x00")
		p.name, p.state = stat[start+1:end], stat[end+2]
		p.rank, p.worker = taskenv.Lookup(environment, "RANK"), taskenv.Lookup(environment, "TORCHELASTIC_ERROR_FILE")
		tree = append(tree, p)
		pids = append(pids, procfs.Children(p.pid)...)
	}
	return tree
}

// SignalTree sends a signal to a process and its descendants. Unlike a signal to the process group, it reaches the
// workers of torchrun, each of which has its own session.
func SignalTree(pid int, signal syscall.Signal) {
	for _, p := range processTree(pid) {
		p.signal(signal)
	}
}

// hasOpen reports whether the process has a file open. It compares only the last two elements of the path, because the
// process may see the directory under another name.
func (p proc) hasOpen(path string) bool {
	suffix := filepath.Join("/", filepath.Base(filepath.Dir(path)), filepath.Base(path))
	descriptors, _ := os.ReadDir(p.path("fd"))
	return slices.ContainsFunc(descriptors, func(descriptor os.DirEntry) bool {
		target, _ := os.Readlink(p.path("fd/" + descriptor.Name()))
		return strings.HasSuffix(target, suffix)
	})
}

// describe returns the name and state of a process, and the kernel function in which it waits if that is known.
func (p proc) describe() string {
	states := map[byte]string{'R': "running", 'D': "uninterruptible sleep", 'T': "stopped", 't': "stopped by a debugger"}
	state, known := states[p.state]
	if !known {
		state = "sleeping"
	}
	if function := p.read("wchan"); len(function) > 1 && !p.isStopped() {
		state += " in " + function
	}
	return p.name + ", " + state
}
