//go:build linux || darwin

package agent

import (
	"fmt"
	"os"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// startDetached starts a process that outlives the agent. It has its own session, writes to a file, and runs in a
// cgroup that neither the next agent nor systemd kills (Q1).
func (p Processes) startLasting(process *process, l Launch) error {
	output, err := os.OpenFile(l.Output, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open the output file: %w", err)
	}
	defer output.Close() // the child has its own descriptor
	process.command.Stdout, process.command.Stderr = output, output
	process.command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	process.left, process.sparesOthers = make(chan struct{}), l.SparesOthers
	if process.group, err = p.Groups.lasting(l.Spec); err != nil {
		return err
	}
	started := make(chan error, 1)
	go process.run(started)
	return <-started
}

// Adopt implements Detacher.
func (p Processes) Find(l Launch, trace Trace) Lasting {
	found := &process{
		trace: trace, done: make(chan struct{}), left: make(chan struct{}), groups: p.Groups, sparesOthers: l.SparesOthers,
	}
	found.memory.Store(l.Spec.GetResources().GetMemoryBytes())
	if trace.lives() {
		found.group = p.Groups.of(trace.PID)
	}
	go func() {
		defer close(found.done)
		found.watch(func() bool { return trace.await(found.left) })
	}()
	return found
}

// Identity implements Detached.
func (p *process) Trace() Trace { return p.trace }

// Resize implements Detached.
func (p *process) Resize(spec *weirv1.TaskSpec) error {
	p.memory.Store(spec.GetResources().GetMemoryBytes())
	if p.group == nil {
		return nil
	}
	return p.groups.resize(p.group, spec)
}

// Detach implements Detached.
func (p *process) Leave() {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.left:
	default:
		close(p.left)
	}
}

// Alive reports whether the identified process is still running.
func (t Trace) lives() bool { return t.PID > 0 && t.Began != "" && traceOf(t.PID) == t }

// pollExit implements AwaitExit on systems that cannot wait for a process that is not a child.
func (t Trace) poll(left <-chan struct{}) (ended bool) {
	const pause = 100 * time.Millisecond
	for t.lives() {
		select {
		case <-left:
			return false
		case <-time.After(pause):
		}
	}
	return true
}
