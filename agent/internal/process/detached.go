//go:build linux || darwin

package process

import (
	"fmt"
	"os"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
)

// startDetached starts a process that outlives the agent. It has its own session, writes to a file, and runs in a
// cgroup that neither the next agent nor systemd kills (Q1).
func (local Local) startDetached(proc *child, l Launch) error {
	output, err := os.OpenFile(l.Output, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open the output file: %w", err)
	}
	defer output.Close() // the child has its own descriptor
	proc.command.Stdout, proc.command.Stderr = output, output
	proc.command.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	proc.detached, proc.keepChildren = make(chan struct{}), l.KeepChildren
	if proc.group, err = local.Groups.CreateDetached(l.Spec); err != nil {
		return err
	}
	started := make(chan error, 1)
	go proc.run(started)
	return <-started
}

// Adopt implements Detacher.
func (local Local) Adopt(l Launch, identity Identity) Detached {
	found := &child{
		identity: identity, done: make(chan struct{}), detached: make(chan struct{}), groups: local.Groups, keepChildren: l.KeepChildren,
		usage: usageReporter{observe: l.Observe, readAt: time.Now()},
	}
	found.memory.Store(l.Spec.GetResources().GetMemoryBytes())
	if identity.Alive() {
		found.group = local.Groups.FindDetached(identity.PID)
	}
	go func() {
		defer close(found.done)
		found.watch(func() bool { return identity.AwaitExit(found.detached) })
	}()
	return found
}

// Identity implements Detached.
func (c *child) Identity() Identity { return c.identity }

// Resize implements Detached.
func (c *child) Resize(spec *weirv1.TaskSpec) error {
	c.memory.Store(spec.GetResources().GetMemoryBytes())
	if c.group == nil {
		return nil
	}
	return c.groups.Resize(c.group, spec)
}

// Detach implements Detached.
func (c *child) Detach() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !wait.IsClosed(c.detached) {
		close(c.detached)
	}
}

// Alive reports whether the identified process is still running.
func (id Identity) Alive() bool { return id.PID > 0 && id.StartTime != "" && Identify(id.PID) == id }

// pollExit implements AwaitExit on systems that cannot wait for a process that is not a child.
func (id Identity) pollExit(cancel <-chan struct{}) (exited bool) {
	const interval = 100 * time.Millisecond
	for id.Alive() {
		select {
		case <-cancel:
			return false
		case <-time.After(interval):
		}
	}
	return true
}
