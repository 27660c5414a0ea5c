// Package plugin runs a user program as a subprocess and communicates with it through JSON lines on pipes and shared
// memory, as docs/reference/plugins.md specifies. Its callers define the messages, for serving, training and custom loops.
//
// A Process is used by one goroutine at a time, except for Stop, Exited, Kill and LastOutput. Start with Start. A
// ForkServer makes Python programs start quickly.
package plugin

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/timescale"
)

// Config specifies the program to run.
type Config struct {
	// Command is the program with its arguments.
	Command []string
	// Dir is the working directory. If empty, the program inherits that of this process.
	Dir string
	// Environment is the complete environment, as "NAME=value" entries.
	Environment []string
	// Output receives the program's stdout and stderr. If it is nil, only the tail is kept, for LastOutput.
	Output io.Writer
	// Memory is the file shared with the program. The caller retains ownership. If it is nil, Start creates a file that
	// grows on demand; see Process.Memory.
	Memory *os.File
	// ReceivesFiles enables Process.SendFiles.
	ReceivesFiles bool
	// ForkServer is the address of a ForkServer that has preloaded Command's program. If it does not respond, Command
	// is executed directly.
	ForkServer string
	// Venv is the Python environment of the program. It defaults to the environment of the worker's step, if any.
	Venv pyenv.Venv

	// user is the account that runs the program; see package uid.
	user *uid.User
}

// Process is a running program.
type Process struct {
	proc       osProcess
	requests   *os.File
	responses  *os.File
	lines      *bufio.Reader
	memory     *os.File // nil if the caller supplied Config.Memory
	output     *tailWriter
	exited     chan struct{} // closed when the process has exited
	exitStatus string        // set before exited is closed
}

// osProcess is the operating system process behind a Process, either a direct child or a forked one.
type osProcess interface {
	pid() int
	// signal sends a signal if the process is still running.
	signal(syscall.Signal)
	// wait blocks until the process has exited and its output is drained, and describes its exit status. It is called
	// once.
	wait() (status string)
}

// Start starts a program.
func Start(cfg Config) (*Process, error) {
	if stepVenv := pyenv.Venv(os.Getenv(pyenv.VenvVariable)); cfg.Venv == "" {
		cfg.Venv = stepVenv
	} else if cfg.Venv != stepVenv {
		cfg.ForkServer = "" // The fork server has imported other packages.
	}
	cfg.Command, cfg.Environment = cfg.Venv.Command(cfg.Command, Interpreter()), cfg.Venv.Activate(cfg.Environment)
	cfg.user = uid.FromEnv()
	if cfg.user != nil {
		cfg.Environment = cfg.user.Environment(cfg.Environment)
		if cfg.Dir != "" && !cfg.user.Owns(cfg.Dir) {
			if err := cfg.user.Chown(cfg.Dir); err != nil {
				return nil, fmt.Errorf("create the plugin's working directory: %w", err)
			}
		}
	}
	box, err := sandbox.ForProgram()
	if err != nil {
		return nil, &StartError{err}
	}
	cfg.user = cfg.user.In(box)
	p, err := start(cfg)
	if err != nil {
		box.Close()
	}
	return p, err
}

// start runs a program as cfg.user, and closes that user's sandbox when the program has exited.
func start(cfg Config) (*Process, error) {
	p := &Process{output: &tailWriter{next: cfg.Output, hasVenv: cfg.Venv != ""}, exited: make(chan struct{})}
	theirRequests, ourRequests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	newChannel := os.Pipe
	if cfg.ReceivesFiles {
		newChannel = socketPair
	}
	ourResponses, theirResponses, err := newChannel()
	if err != nil {
		return nil, errors.Join(err, theirRequests.Close(), ourRequests.Close())
	}
	p.requests, p.responses, p.lines = ourRequests, ourResponses, bufio.NewReaderSize(ourResponses, 64<<10)
	memory := cfg.Memory
	if memory == nil {
		p.memory, err = newMemory()
		memory = p.memory
	}
	if err == nil {
		p.proc, err = spawn(cfg, p.output, theirRequests, theirResponses, memory)
	}
	_ = errors.Join(theirRequests.Close(), theirResponses.Close()) // The process has duplicates.
	if err != nil {
		return nil, errors.Join(err, ourRequests.Close(), p.close())
	}
	go func() { // exits with the process
		p.exitStatus = p.proc.wait()
		cfg.user.Sandbox().Close()
		close(p.exited)
	}()
	return p, nil
}

// spawn creates the process, passing files as descriptors 3 and up. It tries the fork server first.
func spawn(cfg Config, output io.Writer, files ...*os.File) (osProcess, error) {
	if cfg.ForkServer != "" {
		if process, err := fork(cfg, output, files); err == nil {
			return process, nil
		}
	}
	return execProcess(cfg, output, files)
}

// Memory returns the anonymous file shared with the program, which grows as it is written. It is nil if Config.Memory
// was set.
func (p *Process) Memory() *os.File { return p.memory }

// PID returns the process id.
func (p *Process) PID() int { return p.proc.pid() }

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// HasExited reports whether the process is known to have exited.
func (p *Process) HasExited() bool {
	return wait.IsClosed(p.exited)
}

// LastOutput returns the last line that the process printed.
func (p *Process) LastOutput() string { return p.output.String() }

// ExitStatus describes how the process exited. It returns "" while the process is running.
func (p *Process) ExitStatus() string {
	if !p.HasExited() {
		return ""
	}
	return p.exitStatus
}

// ExitError returns an error with the exit status and last output of a process that has closed its pipes. It waits up
// to a second for the status.
func (p *Process) ExitError() error {
	status := ""
	select {
	case <-p.exited:
		status = fmt.Sprintf(" (%s)", p.exitStatus) // The last output line may be unrelated to the exit.
	case <-time.After(timescale.Of(time.Second)):
	}
	return fmt.Errorf("exited%s: %s", status, p.output)
}

// Kill kills the process immediately. A pending Call returns an error.
func (p *Process) Kill() { p.proc.signal(syscall.SIGKILL) }

// Signal sends a signal to the process only, not to its children.
func (p *Process) Signal(signal syscall.Signal) { p.proc.signal(signal) }

// Stop closes the request pipe, which makes the program exit, and kills it if it is still running after a second.
func (p *Process) Stop() error {
	err := p.requests.Close()
	select {
	case <-p.exited:
	case <-time.After(timescale.Of(time.Second)):
		p.Kill()
		<-p.exited
	}
	return errors.Join(err, p.close())
}

func (p *Process) close() error {
	err := p.responses.Close()
	if p.memory != nil {
		err = errors.Join(err, p.memory.Close())
	}
	return err
}

// child is a direct child of this process.
type child struct{ *exec.Cmd }

// outputDelay is how long to keep reading output after a program exits while its children hold the pipe open.
const outputDelay = time.Second

func execProcess(cfg Config, output io.Writer, files []*os.File) (osProcess, error) {
	command := exec.Command(cfg.Command[0], cfg.Command[1:]...)
	command.Dir, command.Env = cfg.Dir, cfg.Environment
	command.Stdout, command.Stderr = output, output
	command.ExtraFiles, command.WaitDelay = files, outputDelay
	command.SysProcAttr = cfg.user.Attributes(nil)
	if err := cfg.user.Sandbox().Start(command); err != nil {
		return nil, &StartError{err}
	}
	return child{command}, nil
}

// StartError reports that a program could not be started on this machine. It may be installed on another one.
type StartError struct{ Err error }

func (e *StartError) Error() string { return e.Err.Error() }

func (e *StartError) Unwrap() error { return e.Err }

func (c child) pid() int { return c.Process.Pid }

func (c child) signal(signal syscall.Signal) { _ = c.Process.Signal(signal) } // The process may have just exited.

func (c child) wait() string {
	_ = c.Wait() // ProcessState has the same information.
	return c.ProcessState.String()
}

// tailWriter is a writer that forwards a process's output and retains the last few kilobytes.
type tailWriter struct {
	next    io.Writer // may be nil
	hasVenv bool      // the program runs in a Python environment

	mu   sync.Mutex // guards last
	last []byte
}

func (t *tailWriter) Write(p []byte) (int, error) {
	const maxTailBytes = 4 << 10
	t.mu.Lock()
	t.last = append(t.last, p...)
	t.last = t.last[max(0, len(t.last)-maxTailBytes):]
	t.mu.Unlock()
	if t.next != nil {
		return t.next.Write(p)
	}
	return len(p), nil
}

// String returns the last line, which is where Python prints an exception. A missing module is reworded as advice.
func (t *tailWriter) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := strings.Split(strings.TrimSpace(string(t.last)), "\n")
	last := lines[len(lines)-1]
	if missing, ok := strings.CutPrefix(last, "ModuleNotFoundError: No module named "); ok && t.hasVenv {
		return fmt.Sprintf("the Python environment lacks the module %s; add its package to the requirements", missing)
	} else if ok {
		return fmt.Sprintf("python3 on this machine lacks the package %s; install it, or set WEIR_PYTHON to an interpreter that has it", missing)
	}
	return last
}
