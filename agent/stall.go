package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/stall"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// stallWatch connects a command to its watchdog. A nil *stallWatch watches nothing.
type stallWatch struct {
	watchdog stall.Watchdog
	reader   stall.StackReader
}

// prepareStallWatch changes a launch so that the command's activity and stacks can be observed, if its spec asks for
// that. busy is as for stall.Watchdog. The caller closes the result.
func (r *runner) prepareStallWatch(launch *process.Launch, w *workdir.Dir, busy func() bool, redact func(string) string) (*stallWatch, error) {
	spec := launch.Spec
	if spec.GetStallCheck() == nil {
		return nil, nil
	}
	python, err := r.python.ensure(r.cfg.Directory)
	if err != nil {
		return nil, err
	}
	file, err := os.OpenFile(filepath.Join(w.Path, "stacks"), os.O_RDONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the file for the command's stacks: %w", err)
	}
	s := &stallWatch{reader: stall.StackReader{File: file, Rank: spec.GetGang().GetRank(), Log: launch.Stdout, Redact: redact}}
	d := &s.watchdog
	d.Check, d.Busy, d.Connected, d.Request = spec.GetStallCheck(), busy, func() bool { return true }, r.storedStackRequests(spec.GetTaskId())
	d.User = w.User
	d.Paths = []string{taskenv.Lookup(launch.Environment, "WEIR_METRICS"), taskenv.Lookup(launch.Environment, "WEIR_CHECKPOINTS")}
	if r.leader != nil {
		d.Connected = r.leader.isConnected
		d.Request = func(context.Context) *weirv1.StackRequest { return r.leader.stackRequest(spec.GetTaskId()) }
	}
	launch.Stdout, launch.Stderr = d.Writer(launch.Stdout), d.Writer(launch.Stderr)
	launch.Environment = append(taskenv.WithFirstPythonPath(launch.Environment, filepath.Join(python, "weir", "startup")), "WEIR_STACKS="+file.Name())
	return s, nil
}

func (s *stallWatch) close() {
	if s != nil {
		_ = s.reader.File.Close() // It was only read.
	}
}

// start watches a process until stop is called, and reports changes as copies of its status. A stalled process that the
// leader stops is killed immediately, because it would not use a grace period.
func (s *stallWatch) start(ctx context.Context, tree processTree, running *weirv1.TaskStatus, onStatus func(*weirv1.TaskStatus)) (stop func()) {
	if s == nil {
		return func() {}
	}
	s.reader.PID = tree.pid
	s.watchdog.Stacks = s.reader.Read
	s.watchdog.Report = func(idle *weirv1.Idle) {
		onStatus(&weirv1.TaskStatus{
			TaskId: running.TaskId, State: weirv1.TaskState_TASK_STATE_RUNNING, Pid: running.Pid, Software: running.Software, Idle: idle,
		})
	}
	return background(ctx, func(watchCtx context.Context) {
		if s.watchdog.Run(watchCtx) && ctx.Err() != nil {
			tree.signal(syscall.SIGKILL)
		}
	})
}

// processTree is the process of a task with its descendants.
type processTree struct {
	root process.Process
	pid  int // 0 if the launcher does not start processes of this machine
}

func (r *runner) treeOf(proc process.Process) processTree {
	if _, isLocal := r.launcher.(process.Local); !isLocal {
		return processTree{root: proc}
	}
	return processTree{proc, proc.PID()}
}

func (t processTree) signal(signal syscall.Signal) {
	stall.SignalTree(t.pid, signal)
	t.root.Signal(signal)
}

// leaderLink gives a runner information from the leader while a command runs. Agent implements it; an engine's machine has
// no link to the leader.
type leaderLink interface {
	isConnected() bool
	stackRequest(taskID string) *weirv1.StackRequest
	faults(taskID string) <-chan string
}

func (a *Agent) isConnected() bool { return a.connected.Load() }

func (a *Agent) stackRequest(taskID string) *weirv1.StackRequest {
	a.mu.Lock()
	defer a.mu.Unlock()
	if t := a.tasks[taskID]; t != nil {
		return t.stackRequest
	}
	return nil
}

const (
	// While a command on an engine's machine is idle, the blob store is polled for a stack request every
	// stackPollInterval.
	stackPollInterval    = 2 * time.Second
	stackRequestTimeout  = time.Minute
	maxStackRequestBytes = 4 << 10
)

// stackRequestKey returns the blob key of the request for a round of a gang. The object is deleted with the run's
// checkpoints.
func stackRequestKey(taskID string) string {
	return "checkpoints/" + taskspec.RoundID(taskID) + ".stacks"
}

// applyStackRequests passes the requests of an order on to their tasks. The caller holds a.mu.
func (a *Agent) applyStackRequests(order *weirv1.NodeOrder) {
	stored := make(map[string]bool)
	for _, request := range order.GetStackRequests() {
		if t := a.tasks[request.GetTaskId()]; t != nil {
			t.stackRequest = request
		}
		key := stackRequestKey(request.GetTaskId())
		if a.dispatcher == nil || stored[key] {
			continue
		}
		stored[key] = true
		a.supervisors.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), stackRequestTimeout)
			defer cancel()
			content, err := proto.Marshal(request)
			if err == nil {
				err = a.store.Put(ctx, key, content)
			}
			if err != nil {
				a.logger.Warn("cannot request the stacks of an idle command", "task", request.GetTaskId(), "error", err)
			}
		})
	}
}

// storedStackRequests returns a function that polls for the request that applyStackRequests has stored.
func (r *runner) storedStackRequests(taskID string) func(context.Context) *weirv1.StackRequest {
	var request *weirv1.StackRequest
	var polledAt time.Time
	return func(ctx context.Context) *weirv1.StackRequest {
		if time.Since(polledAt) < stackPollInterval {
			return request
		}
		polledAt = time.Now()
		next := new(weirv1.StackRequest)
		if content, err := r.store.Get(ctx, stackRequestKey(taskID), maxStackRequestBytes); err == nil && proto.Unmarshal(content, next) == nil {
			request = next
		}
		return request
	}
}
