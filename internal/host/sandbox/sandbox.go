// Package sandbox runs users' programs in mount and PID namespaces with a private /tmp, /var/tmp and /dev/shm.
//
// A Sandbox is held open by an init process, PID 1 of its namespace, which only reaps orphans. Programs are not its
// children: the caller enters the namespaces on one thread and starts them from there. So exit statuses, signals,
// process groups, control groups and the caller's view of PIDs are those of any other child process. When the process
// that called New exits, init exits, and the kernel kills every process in the sandbox.
//
// The rest of the file system is the host's, protected by file permissions; see package account. Everything here needs
// root and Linux. A nil Sandbox stands for the host's namespaces. Methods other than Close are safe for concurrent use.
// Start with New.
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
	pid int // of init, in the caller's namespace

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

// ForProgram returns the sandbox that Variable selects for one more program. The caller closes it after the program.
func ForProgram() (*Sandbox, error) {
	if os.Getenv(Variable) == PerProgram {
		return New("")
	}
	return Current(), nil
}

// Probe returns why this process cannot create and enter sandboxes, or nil if it can.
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
