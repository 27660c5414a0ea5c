package agent

import (
	"io"
	"os"
	"syscall"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
)

// Launcher starts the processes of tasks. It is called from several goroutines at once.
type Launcher interface {
	Start(l Launch) (Process, error)
}

// Launch is all that a process needs.
type Launch struct {
	Spec *weirv1.TaskSpec
	// Role of the platform's own program ("worker", "ps", "serve"), or the user's command; never empty.
	Arguments []string
	// Environment is the whole of it, "NAME=value".
	Environment []string
	// Stdout and Stderr take the output in any pieces. They may block while the log is being stored.
	Stdout, Stderr io.Writer
	// Output is the file for all output of a process that outlives the agent, in place of Stdout and Stderr; empty for one that ends
	// with it.
	Output string
	// Parent forks programs for it, which count as its own: they are in its process group. It may be nil.
	Parent *plugin.Parent
	// User is who the process is; nil for whoever the agent is.
	User *uid.User
	// SparesOthers lets what such a process has started go on after its end.
	SparesOthers bool
	// Stdin is its input; nil for none. With Terminal it is a terminal, and becomes that of a new session.
	Stdin    *os.File
	Terminal bool
	// Umask is nil for that of the agent.
	Umask *uint32
	// Within is a process of the same launcher whose bounds this one shares. That one has to outlive it: see Linger.
	Within Process
	// Linger is called when the process has ended, before what it has started is killed. It may be nil.
	Linger func()
}

// Keeper is a Launcher whose processes outlive the agent if their Launch has an Output. Then Start returns a Lasting one.
type Keeper interface {
	Launcher
	// Find takes over the process of such a launch by an earlier agent. If it has ended, Wait says so at once.
	Find(l Launch, trace Trace) Lasting
}

// Trace tells a process from others that get its number later.
type Trace struct {
	PID int `json:"pid"`
	// Began names the moment of its start, in words of the system.
	Began string `json:"began"`
}

// Lasting is a process that outlives the agent.
type Lasting interface {
	Process
	Trace() Trace
	// Resize bounds it by the resources of this spec from now on.
	Resize(spec *weirv1.TaskSpec) error
	// Leave lets it go on by itself: Wait returns nil.
	Leave()
}

// Process is a task that was started. Its methods may be called from several goroutines at once.
type Process interface {
	PID() int
	// Signal reaches the process and everything that it started. Without effect after its end.
	Signal(signal syscall.Signal)
	// Wait returns how the process ended, when nothing that it started lives and all output was written. It is called once.
	Wait() *weirv1.Exit
}
