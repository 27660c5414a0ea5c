// Package plugin runs a user program as a subprocess and communicates with it through JSON lines on pipes and shared
// memory, as docs/guides/plugins.md specifies. What is said belongs to its callers: serving models, training them, loops.
//
// A Process is used by one goroutine at a time, except for End, Ended, Kill and Said. Start with Start. A Parent makes programs in Python
// begin at once.
package plugin

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
)

// Config says what is run.
type Config struct {
	// Command is the program with its arguments.
	Command []string
	// Folder is where it runs; empty stands for that of this process.
	Folder string
	// Environment is the whole of it, "NAME=value".
	Environment []string
	// Output takes what it prints; nil drops that, but for the end, which Said keeps.
	Output io.Writer
	// Memory is what both sides see, and stays the caller's. Nil makes a file that grows as it is written, see Process.Memory.
	Memory *os.File
	// Parent is the address of a Parent that has what Command would start. Command is run if nobody answers there.
	Parent string

	// user is who the program is, see package account.
	user *uid.User
}

// Process is a program that runs.
type Process struct {
	body     body
	requests *os.File
	answers  *os.File
	lines    *bufio.Reader
	memory   *os.File // nil for that of the caller
	said     *tail
	ended    chan struct{} // closed when it has ended
	how      string        // set then
}

// body is a process as the system knows it.
type body interface {
	pid() int
	// signal reaches it if it still lives.
	signal(syscall.Signal)
	// wait returns how it ended, when all that it has printed was read. It is called once.
	wait() (how string)
}

// Start runs a program.
func Start(cfg Config) (*Process, error) {
	if cfg.user = uid.Current(); cfg.user != nil {
		cfg.Environment = cfg.user.Environment(cfg.Environment)
		if cfg.Folder != "" && !cfg.user.Owns(cfg.Folder) {
			if err := cfg.user.Own(cfg.Folder); err != nil {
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
	p := &Process{said: &tail{next: cfg.Output}, ended: make(chan struct{})}
	theirRequests, ourRequests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	ourAnswers, theirAnswers, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, theirRequests.Close(), ourRequests.Close())
	}
	p.requests, p.answers, p.lines = ourRequests, ourAnswers, bufio.NewReaderSize(ourAnswers, 64<<10)
	memory := cfg.Memory
	if memory == nil {
		p.memory, err = newMemory()
		memory = p.memory
	}
	if err == nil {
		p.body, err = embody(cfg, p.said, theirRequests, theirAnswers, memory)
	}
	_ = errors.Join(theirRequests.Close(), theirAnswers.Close()) // the process has its own
	if err != nil {
		return nil, errors.Join(err, ourRequests.Close(), p.close())
	}
	go func() { // ends with the process
		p.how = p.body.wait()
		cfg.user.Sandbox().Close()
		close(p.ended)
	}()
	return p, nil
}

// embody makes the process, with these files from descriptor 3 on.
func embody(cfg Config, output io.Writer, files ...*os.File) (body, error) {
	if cfg.Parent != "" {
		if b, err := fork(cfg, output, files); err == nil {
			return b, nil
		}
	}
	return execute(cfg, output, files)
}

// Memory is what both sides read and write: a file without a name, which grows as it is written. It is nil for that of a Config.
func (p *Process) Memory() *os.File { return p.memory }

// PID is the number of the process.
func (p *Process) PID() int { return p.body.pid() }

// Ended is closed when the process has ended.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// HasEnded reports whether the process is known to have gone.
func (p *Process) HasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// Said is the last line that it has printed.
func (p *Process) Said() string { return p.said.String() }

// How says how it has ended; "" if it lives.
func (p *Process) How() string {
	if !p.HasEnded() {
		return ""
	}
	return p.how
}

// Obituary says how a process ended that does not talk any more.
func (p *Process) Obituary() error {
	how := ""
	select {
	case <-p.ended:
		how = fmt.Sprintf(" (%s)", p.how) // What it has printed last may be about something else.
	case <-time.After(time.Second):
	}
	return fmt.Errorf("exited%s: %s", how, p.said)
}

// Kill ends it at once. Whoever waits for an answer gets an error.
func (p *Process) Kill() { p.body.signal(syscall.SIGKILL) }

// Signal reaches the process alone.
func (p *Process) Signal(signal syscall.Signal) { p.body.signal(signal) }

// End lets a process go: it ends when there are no more requests, and is killed if it does not.
func (p *Process) End() error {
	err := p.requests.Close()
	select {
	case <-p.ended:
	case <-time.After(time.Second):
		p.Kill()
		<-p.ended
	}
	return errors.Join(err, p.close())
}

func (p *Process) close() error {
	err := p.answers.Close()
	if p.memory != nil {
		err = errors.Join(err, p.memory.Close())
	}
	return err
}
