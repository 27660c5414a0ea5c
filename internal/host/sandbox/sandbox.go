// Package sandbox runs users' programs in mount and PID namespaces with a private /tmp, /var/tmp and /dev/shm.
//
// A Sandbox is held open by an init process, PID 1 of its namespace, which only reaps orphans. Programs are not its
// children: the caller enters the namespaces on one thread and starts them from there. Exit statuses, signals, process
// groups, cgroups and the caller's view of PIDs therefore work as for any other child process. When the process that
// called New exits, init exits, and the kernel kills every process in the sandbox.
//
// The rest of the file system is the host's, protected by file permissions; see package uid. Sandboxes require root and
// Linux. A nil Sandbox represents the host's namespaces. Methods other than Close are safe for concurrent use. Start
// with New.
package sandbox

import (
	"io"
	"os"
	"os/exec"
	"strconv"
)

const (
	// Variable selects the sandbox for the programs that a worker or serving process starts. Its value is the PID of a
	// sandbox's init process, or PerProgram. Without it, programs use the host's namespaces.
	Variable = "WEIR_SANDBOX"
	// PerProgram is the value of Variable that gives each program a new sandbox.
	PerProgram = "new"
)

// privateDirs are the directories that a sandbox replaces. The last one is always in memory.
var privateDirs = []string{"/tmp", "/var/tmp", "/dev/shm"}

// Sandbox is a mount namespace and a PID namespace.
type Sandbox struct {
	pid int // the process ID of init, in the caller's namespace

	// Set only in the process that created the sandbox. It reaps init in Close, so the PID is not reused before that.
	init     *exec.Cmd
	lifeline io.Closer // init exits when this pipe is closed
}

// Current returns the existing sandbox that Variable names, or nil.
func Current() *Sandbox {
	pid, err := strconv.Atoi(os.Getenv(Variable))
	if err != nil || pid <= 0 {
		return nil
	}
	return &Sandbox{pid: pid}
}

// ForProgram returns the sandbox that Variable selects for a new program. The caller must close it after the program
// exits.
func ForProgram() (*Sandbox, error) {
	if os.Getenv(Variable) == PerProgram {
		return New("")
	}
	return Current(), nil
}

// Probe returns an error if this process cannot create and enter sandboxes.
func Probe() error {
	s, err := New("")
	if err != nil {
		return err
	}
	defer s.Close()
	return s.Do(func() error { return nil })
}

// PID returns the PID of the init process, or 0 for a nil Sandbox.
func (s *Sandbox) PID() int {
	if s == nil {
		return 0
	}
	return s.pid
}
