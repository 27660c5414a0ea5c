package agent

import (
	"context"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/weir-ml/weir/agent/internal/stall"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/wait"
)

// A user's command has no injection points, so its agent injects the faults of a drill from outside (DR4).

const (
	// maxPendingFaults bounds the faults that wait for one command. Further ones are dropped, and do not fire.
	maxPendingFaults = 8
	// savePollInterval is how often the checkpoint directory is examined while a fault waits for a save.
	savePollInterval = time.Millisecond
)

func (a *Agent) faults(taskID string) <-chan string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if t := a.tasks[taskID]; t != nil {
		return t.faults
	}
	return nil
}

// queueFault passes a fault on to the runner of its command.
func (a *Agent) queueFault(f *weirv1.CommandFault) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if t := a.tasks[f.GetTaskId()]; t != nil {
		select {
		case t.faults <- f.GetFault():
		default:
		}
	}
}

// injectFaults injects the faults that arrive for a command, until stop is called. checkpoints returns the stamp of
// its checkpoint directory. Each fault is logged before it fires.
func (r *runner) injectFaults(ctx context.Context, spec *weirv1.TaskSpec, tree processTree, checkpoints func() stall.Stamp, log io.Writer) (stop func()) {
	if r.leader == nil || spec.GetRole() != weirv1.Role_ROLE_COMMAND {
		return func() {}
	}
	faults := r.leader.faults(spec.GetTaskId())
	return background(ctx, func(ctx context.Context) {
		for {
			select {
			case <-ctx.Done():
				return
			case text := <-faults:
				planned, _ := fault.Parse(text) // The leader has validated it.
				for _, f := range planned {
					injectFault(ctx, f, tree, checkpoints, log)
				}
			}
		}
	})
}

func injectFault(ctx context.Context, f fault.Fault, tree processTree, checkpoints func() stall.Stamp, log io.Writer) {
	if f.Point == fault.Saving && !awaitWrite(ctx, checkpoints) {
		return
	}
	fmt.Fprintf(log, "weir: %v\n", fault.Event{At: time.Now(), Fault: f, Version: f.Version})
	if f.Kind == fault.GPUError {
		fmt.Fprintln(log, fault.GPUErrorText)
	}
	if f.Kind.IsFatal() {
		tree.signal(syscall.SIGKILL)
		return
	}
	tree.signal(syscall.SIGSTOP)
	wait.Sleep(ctx, f.For)
	tree.signal(syscall.SIGCONT)
}

// awaitWrite waits until a stamp shows a write, and reports whether that happened before ctx was canceled.
func awaitWrite(ctx context.Context, stamp func() stall.Stamp) bool {
	for before := stamp(); wait.Sleep(ctx, savePollInterval); {
		if stamp().Newest > before.Newest {
			return true
		}
	}
	return false
}
