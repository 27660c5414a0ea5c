//go:build linux || darwin

package agent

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

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/plugin"
)

// memoryUse says how much memory a task had, and whether that was too little.
type memoryUse struct {
	peak, asked uint64  // bytes
	programs    float64 // seconds of CPU that its forked programs took
	exceeded    bool    // a process was killed for its memory
	certain     bool    // it was one of this task
	machine     bool    // the whole machine had no more
}

func (m memoryUse) String() string {
	if m.machine {
		return "the node ran out of memory"
	}
	return fmt.Sprintf("it exceeded its memory limit of %d MiB; raise resources.memory", m.asked>>20)
}

// Processes launches tasks as processes of this machine: each in a process group of its own and, but for serving ones, at a lower priority
// than the coordinators. On Linux tasks do not outlive the agent, unless they shall, see Keeper.
type Processes struct {
	// Program is Weir's own, run with the role as its first argument; default: the one that runs now.
	Program string
	// Groups bounds what tasks take. Without, a task is killed when it is seen to use far more memory than it asked for, and
	// nothing bounds its share of the processors.
	Groups *Groups
}

const (
	// Tasks yield to coordinators, whose heartbeats decide who leads.
	taskNice = 5
	// Files and connections that a task may have open.
	taskOpenFiles = 1 << 16
	// Output is read for so long after the end of a process whose pipe somebody else still holds.
	outputDelay = 2 * time.Second
)

// Start starts the process of a task.
func (p Processes) Start(l Launch) (Process, error) {
	command, err := p.command(l)
	if err != nil {
		return nil, err
	}
	process := &process{command: command, done: make(chan struct{}), groups: p.Groups, parent: l.Parent, linger: l.Linger, umask: l.Umask}
	process.sandbox = l.User.Sandbox()
	process.memory.Store(l.Spec.GetResources().GetMemoryBytes())
	if l.Output != "" {
		if err := p.startLasting(process, l); err != nil {
			return nil, err
		}
		return process, nil
	}
	if l.Within != nil {
		process.group, process.guest = groupOf(l.Within), true
	} else if process.group, err = p.Groups.group(l.Spec); err != nil {
		return nil, err
	}
	started := make(chan error, 1)
	go process.run(started)
	if err := <-started; err != nil {
		return nil, err
	}
	return process, nil
}

// groupOf returns the control group of a process that was started here, if it has one.
func groupOf(p Process) group {
	if own, ok := p.(*process); ok {
		return own.group
	}
	return nil
}

func (p Processes) command(l Launch) (*exec.Cmd, error) {
	name, arguments := p.Program, l.Arguments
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
	command.WaitDelay = outputDelay
	command.SysProcAttr = l.User.Attributes(attributes())
	if l.Stdin != nil {
		command.Stdin = l.Stdin
	}
	if l.Terminal { // A session begins with a process group of its own.
		command.SysProcAttr.Setpgid, command.SysProcAttr.Setsid, command.SysProcAttr.Setctty = false, true, true
	}
	return command, nil
}

// process is a child process and its process group.
type process struct {
	command *exec.Cmd      // nil if another agent has started it
	group   group          // nil if it is in no control group of its own
	groups  *Groups        // of the agent, or nil
	memory  atomic.Uint64  // asked for, in bytes; 0 for no limit
	parent  *plugin.Parent // see Launch
	exit    *weirv1.Exit
	done    chan struct{} // closed when exit is set, or the process was left
	trace   Trace         // of one that outlives the agent
	left    chan struct{} // closed to let it go on by itself; nil if it ends with the agent
	// sparesOthers is set if what it has started may go on after its end.
	sparesOthers bool
	guest        bool    // group is that of another process
	linger       func()  // see Launch
	umask        *uint32 // see Launch

	sandbox *sandbox.Sandbox // where it starts; nil for the host's namespaces

	mu     sync.Mutex // guards exited
	exited bool       // the group's number may belong to somebody else soon
}

func (p *process) PID() int {
	if p.command == nil {
		return p.trace.PID
	}
	return p.command.Process.Pid
}

func (p *process) Wait() *weirv1.Exit {
	<-p.done
	return p.exit
}

func (p *process) Signal(signal syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.exited && (p.command != nil || p.trace.lives()) {
		_ = unix.Kill(-p.PID(), signal) // fails only if the whole group has ended
	}
}

// run starts the process and stays with it to its end.
//
// The goroutine keeps its thread to itself and ends with it, for two reasons: Linux sends the parent death signal when the
// starting thread ends, not the process; and the thread's priority, which the child inherits, cannot be raised again.
func (p *process) run(started chan<- error) {
	runtime.LockOSThread()
	if onFirstThread() {
		// The first thread never ends, and where it is, there is the memory of the agent. This one is taken, so that another
		// goroutine gets another one.
		go p.run(started)
		<-p.done
		runtime.UnlockOSThread()
		return
	}
	defer close(p.done)
	if p.left == nil { // who waits for a prediction does not wait for trainings
		lowerPriority(taskNice)
	}
	if err := p.start(); err != nil {
		started <- err
		return
	}
	limit(p.PID())
	if p.left != nil {
		p.trace = traceOf(p.PID())
		started <- nil
		p.watch(func() bool { return p.trace.await(p.left) })
		return
	}
	started <- nil
	p.watch(func() bool { awaitExit(p.PID()); return true })
}

// watch stays with the process until await returns, and says how it ended if await returns true.
func (p *process) watch(await func() (ended bool)) {
	watched := make(chan memoryUse, 1)
	stop := make(chan struct{})
	go func() { watched <- p.watchMemory(stop) }()
	ended := await()
	if p.linger != nil {
		p.linger()
	}
	close(stop)
	memory := <-watched // looks at the control group, which goes now
	if !ended {
		return
	}
	p.endGroup()
	if p.command == nil {
		p.exit = describeFound(memory)
		return
	}
	err := p.command.Wait()
	p.exit = describe(p.command.ProcessState, err, memory)
}

// sharedUmask is held while the umask of the agent is that of a task.
var sharedUmask sync.Mutex

// start starts the command in its control group, if it has one.
func (p *process) start() error {
	if p.umask != nil {
		if !ownUmask() { // Then it is that of the whole agent for a moment.
			sharedUmask.Lock()
			defer sharedUmask.Unlock()
		}
		defer unix.Umask(unix.Umask(int(*p.umask & 0o777)))
	}
	if p.group == nil {
		return p.sandbox.StartOnThread(p.command, p.command.Start)
	}
	err := p.sandbox.StartOnThread(p.command, func() error { return p.group.start(p.command) })
	if err != nil && !p.guest {
		_ = end(p.group) // goes at the latest with those of the agent
	}
	return err
}

// endGroup kills what a process left behind. Its own number is still taken, so nobody else can be hit.
func (p *process) endGroup() {
	p.mu.Lock()
	if p.command != nil && !p.sparesOthers {
		_ = unix.Kill(-p.PID(), unix.SIGKILL) // usually nothing is left
	}
	p.exited = true
	p.mu.Unlock()
	switch {
	case p.group == nil || p.guest:
	case p.sparesOthers:
		vacate(p.group)
	default:
		_ = end(p.group) // goes at the latest with those of the agent
	}
}

// describeFound says how a process ended that another agent has started. Its code is known to nobody.
func describeFound(memory memoryUse) *weirv1.Exit {
	exit := &weirv1.Exit{PeakMemoryBytes: memory.peak, OutOfMemory: memory.exceeded && memory.certain}
	if exit.OutOfMemory {
		exit.Message = memory.String()
	}
	return exit
}

func describe(state *os.ProcessState, err error, memory memoryUse) *weirv1.Exit {
	exit := &weirv1.Exit{
		Code:            int32(state.ExitCode()),
		CpuSeconds:      (state.UserTime() + state.SystemTime()).Seconds() + memory.programs,
		PeakMemoryBytes: memory.peak,
	}
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		exit.Code = 128 + int32(status.Signal()) // as shells say it
		exit.Signal = unix.SignalName(status.Signal())
	}
	// A group knows its own dead. The machine only counts them.
	if exit.OutOfMemory = memory.exceeded && (memory.certain || exit.GetSignal() == "SIGKILL"); exit.OutOfMemory {
		exit.Message = memory.String()
	}
	var failed *exec.ExitError
	if err != nil && !errors.As(err, &failed) && !errors.Is(err, exec.ErrWaitDelay) {
		exit.Message = err.Error()
	}
	return exit
}
