package agent

import (
	"cmp"
	"context"
	"errors"
	"os"
	"sync"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ErrDetach is the cancellation cause that makes Await leave a Detached process running.
var errStays = errors.New("the task keeps running after its agent exits")

// isDetached reports whether a task outlives the agent. Serving processes do if there is a serving directory.
func (r *runner) outlives(spec *weirv1.TaskSpec) bool {
	return r.serving != nil && spec.GetRole() == weirv1.Role_ROLE_SERVE
}

// adoptServing adopts the serving processes that an earlier agent left running, and returns those of another release
// (Q2).
func (a *Agent) resume() (outdated []*task) {
	known, err := a.serving.records()
	if err != nil {
		a.logger.Warn("cannot reattach to a serving process; replacing it", "error", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range known {
		id := r.spec.GetTaskId()
		ctx, end := context.WithCancelCause(context.Background())
		t := &task{spec: r.spec, end: end, gone: make(chan struct{}), version: r.Version}
		t.status = &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_RUNNING, Pid: uint32(r.Trace.PID)}
		a.tasks[id] = t
		if r.Version != a.cfg.Version {
			outdated = append(outdated, t)
		}
		had, err := a.serving.residence(id).hadDevices()
		if err != nil {
			a.logger.Warn("cannot reserve a serving process's devices; other tasks may get them", "task", id, "error", err)
		}
		release := a.devices.claim(id, had)
		a.tasksEnded.Go(func() {
			defer close(t.gone)
			defer end(nil)
			defer release()
			a.logger.Info("reattached to task", "task", id, "pid", r.Trace.PID)
			a.users.recall(a.serving.residence(id))
			a.serve(ctx, t, func(residence) (Lasting, error) { return a.keeper.Find(Launch{Spec: r.spec}, r.Trace), nil })
		})
	}
	return outdated
}

// runServing starts a detached serving process and supervises it.
func (a *Agent) host(ctx context.Context, t *task) {
	allotted, release, err := a.devices.take(ctx, t.spec)
	if err != nil {
		a.tell(t, skipped(t.spec, err))
		return
	}
	defer release()
	a.serve(ctx, t, func(home residence) (Lasting, error) {
		if err := a.requireHealthy(t.spec); err != nil {
			return nil, err
		}
		launch, err := a.prepare(ctx, t.spec, nil)
		if err != nil {
			return nil, err
		}
		home.leave() // leftovers of a forgotten process
		if err := os.MkdirAll(home.path, 0o700); err != nil {
			return nil, err
		}
		if err := home.keepDevices(allotted.devices); err != nil {
			return nil, err
		}
		launch.Output = home.output()
		environment, err := a.users.lodge(home)
		if err != nil {
			return nil, err
		}
		launch.Environment = append(append(allotted.in(launch.Environment, t.spec), "WEIR_METRICS="+home.metrics()), environment...)
		started, err := a.keeper.Start(launch)
		if err != nil {
			return nil, err
		}
		process := started.(Lasting) // because the launch has an Output
		if err := home.write(t.spec, process.Trace(), a.cfg.Version); err != nil {
			a.logger.Warn("cannot save the task's state; a restarted agent will not reattach to it", "task", t.spec.GetTaskId(), "error", err)
		}
		return process, nil
	})
}

// superviseServing supervises the process that open starts or adopts, until the process exits or the agent detaches
// from it.
func (a *Agent) serve(ctx context.Context, t *task, begin func(residence) (Lasting, error)) {
	id := t.spec.GetTaskId()
	logger := a.logger.With("task", id)
	home := a.serving.residence(id)
	process, err := begin(home)
	if err != nil {
		a.users.vacate(home)
		home.leave()
		a.tell(t, a.refused(t.spec, err))
		return
	}
	logger.Info("task is running", "pid", process.PID())
	a.tell(t, &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_RUNNING, Pid: uint32(process.PID())})
	a.mu.Lock()
	t.process = process
	a.fit(t)
	a.mu.Unlock()
	a.records.Begin(home.metrics(), roleName(t.spec.GetRole()))

	written := openOutput(home)
	from := written.mark
	journal := resumeJournal(a.store, "logs/"+id, logger, from.Chunk, written.keep)
	written.journal = journal
	said := journal.stream("stderr")
	ended := make(chan struct{})
	var reading sync.WaitGroup
	reading.Go(func() { written.follow(said, from.Offset, ended) })
	exit := await(ctx, process, graceOf(t.spec))
	a.mu.Lock()
	t.process = nil
	a.mu.Unlock()
	close(ended)
	reading.Wait()
	if exit == nil { // it keeps running, and may be in the middle of a line
		journal.close()
		return
	}
	said.end()
	journal.close() // the log must be complete before the exit is reported
	a.records.End(home.metrics())
	a.users.vacate(home)
	home.leave()
	a.conclude(ctx, t, process.PID(), exit)
}

// resize records a serving process's new resources and applies them. The caller holds a.mu.
func (a *Agent) resize(size *weirv1.TaskSize) {
	if t := a.tasks[size.GetTaskId()]; t != nil && a.outlives(t.spec) {
		t.size = size.GetResources()
		a.fit(t)
	}
}

// applySize applies a task's new resources, if any, to its running process, and saves them for the next agent. The
// caller holds a.mu.
func (a *Agent) fit(t *task) {
	if t.process == nil || t.size == nil || t.ended {
		return
	}
	spec := proto.CloneOf(t.spec)
	spec.Resources = t.size
	err := t.process.Resize(spec)
	if err == nil {
		err = a.serving.residence(spec.TaskId).write(spec, t.process.Trace(), cmp.Or(t.version, a.cfg.Version))
	}
	if err != nil {
		a.logger.Warn("cannot resize a serving process", "task", spec.TaskId, "error", err)
	}
}

// reportServingExit reports the exit of a serving process.
func (a *Agent) conclude(ctx context.Context, t *task, pid int, exit *weirv1.Exit) {
	status := &weirv1.TaskStatus{TaskId: t.spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_LOST, Pid: uint32(pid), Exit: exit}
	switch cause := context.Cause(ctx); {
	case cause == errNotWished:
		status.State = weirv1.TaskState_TASK_STATE_ENDED
	case cause != nil:
		exit.Message, exit.WithNode = cause.Error(), true
	}
	a.logExit(status)
	a.tell(t, status)
}

// survivors returns the ids of the tasks that keep running after this agent exits. The caller holds a.mu.
func (a *Agent) staying() (ids []string) {
	if a.cfg.EndsAll {
		return nil
	}
	for id, t := range a.tasks {
		if a.outlives(t.spec) && t.status != nil && !t.ended {
			ids = append(ids, id)
		}
	}
	return ids
}
