//go:build linux || darwin

package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/cgroup"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/plugin"
)

// memoryUse is the result of monitoring a task's memory.
type memoryUse struct {
	peak, limit   uint64  // bytes
	forkedSeconds float64 // CPU seconds used by programs from the fork server
	oomKilled     bool    // an OOM kill happened
	attributed    bool    // the killed process is known to belong to this task
	machine       bool    // the whole machine ran out of memory
}

func (m memoryUse) String() string {
	if m.machine {
		return "the node ran out of memory"
	}
	return fmt.Sprintf("it exceeded its memory limit of %d MiB; raise resources.memory", m.limit>>20)
}

// Local launches tasks as processes on this machine. Each gets its own process group and, unless it is detached, a
// lower priority than the coordinators. On Linux, only detached processes outlive the agent; see Detacher.
type Local struct {
	// Program is the Weir binary, which is run with the role as its first argument. Default: the current executable.
	Program string
	// Groups enforces the tasks' resource limits. If it is nil, CPU usage is unlimited, and a task is killed when
	// polling shows that it far exceeds its memory request.
	Groups *cgroup.Manager
	// Contained is set if an engine limits the memory of this process and its tasks. An OOM kill is then due to that limit.
	Contained bool
}

const (
	// taskNice makes tasks yield to coordinators, whose heartbeats must be timely to keep a stable leader.
	taskNice = 5
	// taskOpenFiles limits the open file descriptors of a task.
	taskOpenFiles = 1 << 16
	// OutputDelay is how long output is still read after an exit if another process keeps the pipe open.
	OutputDelay = 2 * time.Second
)

// Start starts the process of a task.
func (local Local) Start(l Launch) (Process, error) {
	command, err := local.command(l)
	if err != nil {
		return nil, err
	}
	proc := &child{command: command, done: make(chan struct{}), groups: local.Groups, forkServer: l.ForkServer, beforeCleanup: l.BeforeCleanup, umask: l.Umask}
	proc.sandbox = l.User.Sandbox()
	proc.usage = usageReporter{observe: l.Observe, readAt: time.Now()}
	proc.contained = local.Contained
	proc.memory.Store(l.Spec.GetResources().GetMemoryBytes())
	if l.Output != "" {
		if err := local.startDetached(proc, l); err != nil {
			return nil, err
		}
		return proc, nil
	}
	if l.Within != nil {
		proc.group, proc.sharesGroup = groupOf(l.Within), true
	} else if proc.group, err = local.Groups.Create(l.Spec); err != nil {
		return nil, err
	}
	started := make(chan error, 1)
	go proc.run(started)
	if err := <-started; err != nil {
		return nil, err
	}
	return proc, nil
}

// groupOf returns the cgroup of a process that Local started, or nil.
func groupOf(p Process) cgroup.Group {
	if c, ok := p.(*child); ok {
		return c.group
	}
	return nil
}

func (local Local) command(l Launch) (*exec.Cmd, error) {
	name, arguments := local.Program, l.Arguments
	if l.Spec.GetRole() == weirv1.Role_ROLE_COMMAND {
		name, arguments = l.Arguments[0], l.Arguments[1:]
	} else if name == "" {
		var err error
		if name, err = os.Executable(); err != nil {
			return nil, fmt.Errorf("find the Weir binary: %w", err)
		}
	}
	command := exec.Command(l.User.LookPath(name), arguments...)
	command.Args[0] = name
	command.Dir = l.Spec.GetDirectory()
	command.Env = l.Environment
	command.Stdout, command.Stderr = l.Stdout, l.Stderr
	command.WaitDelay = OutputDelay
	command.SysProcAttr = l.User.Attributes(sysProcAttr())
	if l.Stdin != nil {
		command.Stdin = l.Stdin
	}
	if l.Terminal { // A new session implies a new process group.
		command.SysProcAttr.Setpgid = false
		command.SysProcAttr.Setsid = true
		command.SysProcAttr.Setctty = true
	}
	return command, nil
}

// child is a supervised process and its process group.
type child struct {
	command    *exec.Cmd          // nil if it was adopted
	group      cgroup.Group       // nil if it has no cgroup
	groups     *cgroup.Manager    // may be nil
	memory     atomic.Uint64      // limit in bytes; 0 for none
	forkServer *plugin.ForkServer // see Launch
	exit       *weirv1.Exit
	done       chan struct{} // closed when exit is set or the process is detached
	identity   Identity      // set only for a detached process
	detached   chan struct{} // closed by Detach; nil if the process exits with the agent
	// keepChildren is Launch.KeepChildren.
	keepChildren  bool
	sharesGroup   bool    // group belongs to another process
	beforeCleanup func()  // see Launch
	umask         *uint32 // see Launch
	contained     bool    // see Local
	usage         usageReporter

	sandbox *sandbox.Sandbox // nil for the host's namespaces

	mu     sync.Mutex // guards exited
	exited bool       // the process group id may be reused from here on
}

func (c *child) PID() int {
	if c.command == nil {
		return c.identity.PID
	}
	return c.command.Process.Pid
}

func (c *child) Wait() *weirv1.Exit {
	<-c.done
	return c.exit
}

func (c *child) Signal(signal syscall.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.exited && (c.command != nil || c.identity.Alive()) {
		_ = unix.Kill(-c.PID(), signal) // fails only if the whole group has exited
	}
}

// run starts the process and supervises it until it exits.
//
// The goroutine locks its thread and never unlocks it, so the thread exits with it. There are two reasons: Linux sends
// the parent-death signal when the forking thread exits, not the process; and the thread's priority, which the child
// inherits, cannot be raised again.
func (c *child) run(started chan<- error) {
	runtime.LockOSThread()
	if onMainThread() {
		// The main thread never exits, and its cgroup is charged with the agent's memory. Keep it locked, so that the
		// new goroutine runs on another thread.
		go c.run(started)
		<-c.done
		runtime.UnlockOSThread()
		return
	}
	defer close(c.done)
	if c.detached == nil { // serving is latency-sensitive and keeps its priority
		lowerPriority(taskNice)
	}
	if err := c.start(); err != nil {
		started <- err
		return
	}
	setRlimits(c.PID())
	if c.detached != nil {
		c.identity = Identify(c.PID())
		started <- nil
		c.watch(func() bool { return c.identity.AwaitExit(c.detached) })
		return
	}
	started <- nil
	c.watch(func() bool { AwaitChild(c.PID()); return true })
}

// watch monitors the process until await returns. If await returns true, it cleans up and records the exit.
func (c *child) watch(await func() (exited bool)) {
	memoryResult := make(chan memoryUse, 1)
	stop := make(chan struct{})
	go func() { memoryResult <- c.watchMemory(stop) }()
	exited := await()
	if c.beforeCleanup != nil {
		c.beforeCleanup()
	}
	close(stop)
	memory := <-memoryResult // reads the cgroup, so it must finish before the cgroup is removed
	defer func() { c.usage.finish(c.PID(), c.exit.GetCpuSeconds()) }()
	if !exited {
		return
	}
	c.killDescendants()
	defer removeOpenMPRegistrations(sharedMemoryDir) // after Wait, because a zombie still exists
	if c.command == nil {
		c.exit = adoptedExit(memory)
		return
	}
	err := c.command.Wait()
	c.exit = exitOf(c.command.ProcessState, err, memory)
}

// sharedUmask is held while the whole agent temporarily has a task's umask.
var sharedUmask sync.Mutex

// start starts the command in its sandbox and cgroup, if it has them.
func (c *child) start() error {
	if c.umask != nil {
		if !unshareUmask() { // The change then briefly affects the whole agent.
			sharedUmask.Lock()
			defer sharedUmask.Unlock()
		}
		defer unix.Umask(unix.Umask(int(*c.umask & 0o777)))
	}
	if c.group == nil {
		return c.sandbox.StartOnThread(c.command, c.command.Start)
	}
	err := c.sandbox.StartOnThread(c.command, func() error { return c.group.Start(c.command) })
	if err != nil && !c.sharesGroup {
		_ = cgroup.Destroy(c.group) // at the latest, it is removed with the agent's cgroups
	}
	return err
}

// killDescendants kills the remaining processes of the task and removes its cgroup. The child has not been reaped, so
// its process group id cannot have been reused.
func (c *child) killDescendants() {
	c.mu.Lock()
	if c.command != nil && !c.keepChildren {
		_ = unix.Kill(-c.PID(), unix.SIGKILL) // usually nothing is left
	}
	c.exited = true
	c.mu.Unlock()
	switch {
	case c.group == nil || c.sharesGroup:
	case c.keepChildren:
		cgroup.RemoveIfEmpty(c.group)
	default:
		_ = cgroup.Destroy(c.group) // at the latest, it is removed with the agent's cgroups
	}
}

// adoptedExit returns the exit of an adopted process. Its exit code is unknown, since it is not a child.
func adoptedExit(memory memoryUse) *weirv1.Exit {
	exit := &weirv1.Exit{PeakMemoryBytes: memory.peak, OutOfMemory: memory.oomKilled && memory.attributed}
	if exit.OutOfMemory {
		exit.Message = memory.String()
	}
	return exit
}

func exitOf(state *os.ProcessState, err error, memory memoryUse) *weirv1.Exit {
	exit := &weirv1.Exit{
		Code:            int32(state.ExitCode()),
		CpuSeconds:      (state.UserTime() + state.SystemTime()).Seconds() + memory.forkedSeconds,
		PeakMemoryBytes: memory.peak,
	}
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		exit.Code = 128 + int32(status.Signal()) // the shell convention
		exit.Signal = unix.SignalName(status.Signal())
	}
	// A cgroup attributes OOM kills to its task. Without one there is only a machine-wide counter, so require SIGKILL
	// too.
	exit.OutOfMemory = memory.oomKilled && (memory.attributed || exit.GetSignal() == "SIGKILL")
	if exit.OutOfMemory {
		exit.Message = memory.String()
	}
	if err != nil && !errors.As(err, new(*exec.ExitError)) && !errors.Is(err, exec.ErrWaitDelay) {
		exit.Message = err.Error()
	}
	return exit
}
