// Package process starts and supervises the OS processes of tasks. It owns process groups, signals, memory monitoring
// and exit statuses, and the adoption of processes that outlive the agent. It does not decide what a task runs or
// where its output goes.
//
// Start with Launcher and Launch. Local is the real implementation; it occupies one OS thread per process.
package process

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
)

// Launcher starts the processes of tasks. It must be safe for concurrent use.
type Launcher interface {
	Start(l Launch) (Process, error)
}

// Launch describes a process to start.
type Launch struct {
	Spec *weirv1.TaskSpec
	// Arguments is the user's command, or the subcommand of the Weir binary ("worker", "ps", "serve"). It is never
	// empty.
	Arguments []string
	// Environment is the complete environment, as "NAME=value".
	Environment []string
	// Stdout and Stderr receive the output. They may block while the log is uploaded.
	Stdout, Stderr io.Writer
	// Output, if set, makes the process outlive the agent. It is the file that replaces Stdout and Stderr.
	Output string
	// ForkServer, if not nil, forks programs into the process's group. Their usage is charged to the process.
	ForkServer *plugin.ForkServer
	// User is the user to run as; nil means the agent's user.
	User *uid.User
	// KeepChildren lets the children of a detached process keep running after it exits.
	KeepChildren bool
	// Stdin is the standard input, or nil. If Terminal is set, it becomes the controlling terminal of a new session.
	Stdin    *os.File
	Terminal bool
	// Umask is nil to inherit the agent's umask.
	Umask *uint32
	// Within is an existing process of the same launcher. The new process joins its cgroup, so Within must outlive the
	// new process; see BeforeCleanup.
	Within Process
	// BeforeCleanup, if not nil, is called after the process has exited and before its descendants are killed.
	BeforeCleanup func()
	// Observe, if not nil, receives the usage of the process and its descendants twice a second, and after the exit. It
	// must not block.
	Observe func(Usage)
}

// Detacher is a Launcher whose processes can outlive the agent. If a Launch has an Output, Start returns a Detached.
type Detacher interface {
	Launcher
	// Adopt takes over a detached process that an earlier agent started. If the process has exited, its Wait returns
	// immediately.
	Adopt(l Launch, identity Identity) Detached
}

// Identity distinguishes a process from later ones that reuse its PID.
type Identity struct {
	PID int `json:"pid"`
	// StartTime is the process's start time in an OS-specific format.
	StartTime string `json:"began"`
}

// Detached is a process that outlives the agent.
type Detached interface {
	Process
	Identity() Identity
	// Resize applies the resource limits of spec.
	Resize(spec *weirv1.TaskSpec) error
	// Detach stops supervising the process and leaves it running. Wait then returns nil.
	Detach()
}

// Process is a started task. Its methods are safe for concurrent use.
type Process interface {
	PID() int
	// Signal sends a signal to the process and its descendants. It has no effect after the exit.
	Signal(signal syscall.Signal)
	// Wait returns the exit status once no descendant is left and all output has been written. It is called once.
	Wait() *weirv1.Exit
}

// GraceExtender is a Process that may outlast its grace period.
type GraceExtender interface {
	// NeedsMoreTime reports whether to postpone SIGKILL for extensionInterval. askedAt is the time of SIGTERM.
	NeedsMoreTime(askedAt time.Time) bool
}

const extensionInterval = 250 * time.Millisecond

// Await waits for a process and returns its exit. If ctx is canceled, it sends SIGTERM, and SIGKILL after the grace
// period. If the cause is ErrDetach, a Detached process is left running instead, and Await returns nil.
func Await(ctx context.Context, proc Process, gracePeriod time.Duration) *weirv1.Exit {
	exited := make(chan *weirv1.Exit, 1)
	go func() { exited <- proc.Wait() }() // exits before Await returns
	select {
	case exit := <-exited:
		return exit
	case <-ctx.Done():
	}
	if detached, ok := proc.(Detached); ok && context.Cause(ctx) == ErrDetach {
		detached.Detach()
		return <-exited
	}
	proc.Signal(syscall.SIGTERM)
	askedAt := time.Now()
	for delay := gracePeriod; ; delay = extensionInterval {
		select {
		case exit := <-exited:
			return exit
		case <-time.After(delay):
		}
		if extender, ok := proc.(GraceExtender); !ok || !extender.NeedsMoreTime(askedAt) {
			proc.Signal(syscall.SIGKILL)
			return <-exited
		}
	}
}

// ErrDetach is the cancellation cause that makes Await leave a Detached process running.
var ErrDetach = errors.New("the task keeps running after its agent exits")
