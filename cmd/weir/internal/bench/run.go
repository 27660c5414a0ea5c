package bench

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"sync"
	"time"
)

const (
	// childGrace is how long a child process may take to exit once its context is canceled.
	childGrace = 10 * time.Second
	// cleanupGrace is how long a canceled benchmark may take to stop its children and remove its files.
	cleanupGrace = childGrace + 5*time.Second
)

// Run runs a group of benchmarks, and cancels it if a row takes longer than Options.Timeout. A group that ignores the
// cancellation is abandoned after cleanupGrace, so the process should exit after an error.
func Run(ctx context.Context, o Options, group func(context.Context, Options) ([]Row, error)) ([]Row, error) {
	timeout := o.Timeout
	if timeout == 0 {
		timeout = 5*time.Minute + time.Duration(min(30*o.Seconds, 1e9))*time.Second
		timeout *= time.Duration(o.runs())
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	deadline := time.AfterFunc(timeout, func() {
		cancel(fmt.Errorf("benchmark: no result within %v; run it on an idle machine, or raise --timeout", timeout))
	})
	defer deadline.Stop()
	report := o.Report
	o.Report = func(row Row) {
		deadline.Reset(timeout)
		if report != nil {
			report(row)
		}
	}
	var rows []Row
	done := make(chan error, 1)
	go func() {
		var err error
		rows, err = group(ctx, o)
		done <- err
	}()
	select {
	case err := <-done:
		if ctx.Err() == nil {
			return rows, err
		}
	case <-ctx.Done():
		select {
		case <-done:
		case <-time.After(cleanupGrace):
		}
	}
	return nil, context.Cause(ctx)
}

// startChild starts a process that ends with its context and, on Linux, with this process. A command that has
// its own SysProcAttr must set the parent-death signal there.
func startChild(command *exec.Cmd) error {
	command.SysProcAttr = cmp.Or(command.SysProcAttr, childAttributes())
	command.WaitDelay = childGrace
	started := make(chan error)
	spawner() <- func() { started <- command.Start() }
	return <-started
}

// spawner returns a channel whose functions run on a thread that lives as long as the process. The kernel sends the
// parent-death signal when the thread that started the child exits, and the Go runtime may end any other thread.
var spawner = sync.OnceValue(func() chan<- func() {
	calls := make(chan func())
	go func() {
		runtime.LockOSThread()
		for call := range calls {
			call()
		}
	}()
	return calls
})
