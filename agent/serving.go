package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/tasklog"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/discovery"
)

// isDetached reports whether a task outlives the agent. That is true of serving processes if there is a serving
// directory.
func (r *runner) isDetached(spec *weirv1.TaskSpec) bool {
	return r.serving != nil && spec.GetRole() == weirv1.Role_ROLE_SERVE
}

// adoptServing adopts the serving processes that an earlier agent left running, and returns the ones that run a different
// release (Q2).
func (a *Agent) adoptServing() (outdated []*task) {
	known, err := a.serving.records()
	if err != nil {
		a.logger.Warn("cannot reattach to a serving process; replacing it", "error", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range known {
		id := r.spec.GetTaskId()
		ctx, cancel := context.WithCancelCause(context.Background())
		t := &task{spec: r.spec, cancel: cancel, done: make(chan struct{}), version: r.Version}
		t.status = &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_RUNNING, Pid: uint32(r.Identity.PID)}
		a.tasks[id] = t
		t.isOutdated = r.Version != a.servingVersion()
		if t.isOutdated {
			outdated = append(outdated, t)
		}
		devices, err := a.serving.processDir(id).loadDevices()
		if err != nil {
			a.logger.Warn("cannot reserve a serving process's devices; other tasks may get them", "task", id, "error", err)
		}
		release := a.devices.Claim(id, devices)
		a.supervisors.Go(func() {
			defer close(t.done)
			defer cancel(nil)
			defer release()
			a.logger.Info("reattached to task", "task", id, "pid", r.Identity.PID)
			a.users.adoptServing(a.serving.processDir(id))
			a.superviseServing(ctx, t, func(processDir) (process.Detached, error) {
				return a.detacher.Adopt(process.Launch{Spec: r.spec, Observe: a.meter.Observe}, r.Identity), nil
			})
		})
	}
	return outdated
}

// servingVersion identifies the settings that a serving process reads only when it starts: the release, the store's URL and
// credentials, and the OTEL_ variables. A process with another value must restart.
func (a *Agent) servingVersion() string {
	settings := slices.Concat(discovery.TracingVariables(a.cfg.Environment), []string{a.cfg.Storage}, bucket.Settings(a.cfg.Environment))
	return fmt.Sprintf("%s %x", a.cfg.Version, sha256.Sum256([]byte(strings.Join(settings, "\x00"))))
}

// runServing starts a detached serving process and supervises it.
func (a *Agent) runServing(ctx context.Context, t *task) {
	allocation, release, err := a.devices.Acquire(ctx, t.spec)
	if err != nil {
		a.setStatus(t, taskspec.Skipped(t.spec, err))
		return
	}
	defer release()
	a.superviseServing(ctx, t, func(state processDir) (process.Detached, error) {
		if err := a.requireHealthy(t.spec); err != nil {
			return nil, err
		}
		launch, err := a.prepare(ctx, t.spec, nil)
		if err != nil {
			return nil, err
		}
		state.remove() // leftovers of a forgotten process
		if err := os.MkdirAll(state.path, 0o700); err != nil {
			return nil, err
		}
		if err := state.saveDevices(allocation.Devices); err != nil {
			return nil, err
		}
		launch.Output, launch.Observe = state.output(), a.meter.Observe
		environment, err := a.users.acquireServing(state)
		if err != nil {
			return nil, err
		}
		launch.Environment = append(append(allocation.Environment(launch.Environment, t.spec), "WEIR_METRICS="+state.metrics()), environment...)
		started, err := a.detacher.Start(launch)
		if err != nil {
			return nil, err
		}
		proc := started.(process.Detached) // because the launch has an Output
		if err := state.write(t.spec, proc.Identity(), a.servingVersion()); err != nil {
			a.logger.Warn("cannot save the task's state; a restarted agent will not reattach to it", "task", t.spec.GetTaskId(), "error", err)
		}
		return proc, nil
	})
}

// superviseServing supervises the process that open starts or adopts, until the process exits or the agent detaches
// from it.
func (a *Agent) superviseServing(ctx context.Context, t *task, open func(processDir) (process.Detached, error)) {
	id := t.spec.GetTaskId()
	logger := a.logger.With("task", id)
	state := a.serving.processDir(id)
	proc, err := open(state)
	if err != nil {
		a.users.releaseServing(state)
		state.remove()
		a.setStatus(t, a.startFailure(t.spec, err))
		return
	}
	logger.Info("task is running", "pid", proc.PID())
	a.setStatus(t, &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_RUNNING, Pid: uint32(proc.PID())})
	a.mu.Lock()
	t.process = proc
	a.applySize(t)
	a.mu.Unlock()
	a.telemetry.Begin(state.metrics(), roleName(t.spec.GetRole()))

	stopTail := tasklog.Tail(a.store, "logs/"+id, state.output(), logger)
	exit := process.Await(ctx, proc, taskspec.Grace(t.spec))
	a.mu.Lock()
	t.process = nil
	a.mu.Unlock()
	stopTail(exit != nil) // the log must be complete before the exit is reported
	if exit == nil {
		return // detached
	}
	a.telemetry.End(state.metrics())
	a.users.releaseServing(state)
	state.remove()
	a.reportServingExit(ctx, t, proc.PID(), exit)
}

// resize records a serving process's new resources and applies them. The caller holds a.mu.
func (a *Agent) resize(size *weirv1.TaskSize) {
	if t := a.tasks[size.GetTaskId()]; t != nil && a.isDetached(t.spec) {
		t.size = size.GetResources()
		a.applySize(t)
	}
}

// applySize applies a task's new resources, if any, to its running process, and saves them for the next agent. The
// caller holds a.mu.
func (a *Agent) applySize(t *task) {
	if t.process == nil || t.size == nil || t.ended {
		return
	}
	spec := proto.CloneOf(t.spec)
	spec.Resources = t.size
	err := t.process.Resize(spec)
	if err == nil {
		err = a.serving.processDir(spec.TaskId).write(spec, t.process.Identity(), cmp.Or(t.version, a.servingVersion()))
	}
	if err != nil {
		a.logger.Warn("cannot resize a serving process", "task", spec.TaskId, "error", err)
	}
}

// reportServingExit reports the exit of a serving process.
func (a *Agent) reportServingExit(ctx context.Context, t *task, pid int, exit *weirv1.Exit) {
	status := &weirv1.TaskStatus{TaskId: t.spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_LOST, Pid: uint32(pid), Exit: exit}
	switch cause := context.Cause(ctx); {
	case cause == taskspec.ErrUnwanted:
		status.State = weirv1.TaskState_TASK_STATE_ENDED
	case cause != nil:
		exit.WithNode = true
		taskspec.SetLossReason(exit, cause.Error())
	}
	a.logExit(status)
	a.setStatus(t, status)
}

// survivingTasks returns the ids of the tasks that keep running after this agent exits. The caller holds a.mu.
func (a *Agent) survivingTasks() (ids []string) {
	if a.cfg.StopServingOnExit {
		return nil
	}
	for id, t := range a.tasks {
		if a.isDetached(t.spec) && t.status != nil && !t.ended {
			ids = append(ids, id)
		}
	}
	return ids
}

// errOutdated stops a serving process of another release.
var errOutdated = errors.New("it was started with another release or other settings than the agent has")

const (
	upgradePollInterval = 100 * time.Millisecond
	// upgradeTimeout is how long to wait for a replacement to run on this node before the next process is replaced. The
	// replacement may have been placed on another node.
	upgradeTimeout = 10 * time.Second
)

// upgradeServing replaces the serving processes of another release one at a time, so that the others keep serving;
// requests for a sole replica wait for its replacement (Q5). A process is stopped only once a leader lists it as
// desired, because without a leader it would not be replaced.
func (a *Agent) upgradeServing(ctx context.Context, outdated []*task) {
	for _, t := range outdated {
		id := t.spec.GetTaskId()
		if !a.pollUntil(ctx, func() bool { return a.desired[id] || t.ended }) {
			return
		}
		a.logger.Info("restarting task with the agent's release and settings", "task", id)
		t.cancel(errOutdated)
		timeout, cancel := context.WithTimeout(ctx, upgradeTimeout)
		a.pollUntil(timeout, func() bool {
			for _, other := range a.tasks {
				if other != t && taskspec.Slot(other.spec.GetTaskId()) == taskspec.Slot(id) && other.status.GetState() == weirv1.TaskState_TASK_STATE_RUNNING {
					return true
				}
			}
			return false
		})
		cancel()
	}
}

// checkServing warns of the processes that upgradeServing has yet to replace. They still need the earlier store and its keys.
func (a *Agent) checkServing() []*weirv1.Examined {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.tasks {
		if t.isOutdated && !t.ended {
			const text = "a serving process still has an earlier release, store or keys; the agent replaces such processes one at a time, " +
				"so wait for that before you revoke old keys or remove an old store"
			return []*weirv1.Examined{{Check: "serving", State: enroll.Warning, Text: text}}
		}
	}
	return nil
}

// pollUntil returns true when the condition holds, or false if ctx is canceled first. It evaluates the condition with
// a.mu held.
func (a *Agent) pollUntil(ctx context.Context, condition func() bool) bool {
	for {
		a.mu.Lock()
		ok := condition()
		a.mu.Unlock()
		if ok {
			return true
		}
		if !wait.Sleep(ctx, upgradePollInterval) {
			return false
		}
	}
}
