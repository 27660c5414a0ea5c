package dispatch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// This file has the dispatcher's calls to the engine. They can be slow, so they run asynchronously.

// submit submits the gangs that are due. It passes the time of any later work to wakeAt.
func (d *Dispatcher) submit(ctx context.Context, now time.Time, wakeAt func(time.Time)) {
	gangs := make(map[string][]*task)
	for _, id := range slices.Sorted(maps.Keys(d.tasks)) {
		t := d.tasks[id]
		switch {
		case t.submitAt.IsZero() || t.submitting || t.exitReported:
		case t.ctx.Err() != nil:
			t.exitReported = true
			d.cfg.OnStatus(taskspec.Skipped(t.spec, context.Cause(t.ctx)))
		case t.submitAt.After(now):
			wakeAt(t.submitAt)
		default:
			gangs[taskspec.GangID(id)] = append(gangs[taskspec.GangID(id)], t)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(gangs)) {
		tasks := gangs[name]
		gang := engine.Gang{Name: jobName(tasks[0].spec)}
		var err error
		for _, t := range tasks {
			t.submitting = true
			member, memberErr := d.cfg.NewTask(t.spec)
			err = errors.Join(err, memberErr)
			gang.Tasks = append(gang.Tasks, member)
		}
		d.calls.Go(func() {
			if err == nil {
				err = d.cfg.Engine.Submit(ctx, gang)
			}
			d.enqueue(func() { d.finishSubmit(ctx, tasks, err) })
		})
	}
}

// enqueue schedules a change of the task state on Run's goroutine.
func (d *Dispatcher) enqueue(apply func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.callbacks = append(d.callbacks, apply)
	wait.Notify(d.wakeup)
}

// finishSubmit records the result of a gang's submission.
func (d *Dispatcher) finishSubmit(ctx context.Context, tasks []*task, err error) {
	now := time.Now()
	if err != nil && ctx.Err() == nil {
		d.cfg.Logger.Warn("cannot submit tasks to the engine", "engine", d.cfg.Engine.Name(), "task", tasks[0].spec.GetTaskId(), "error", err)
	}
	retry := backoff.Exponential{Initial: RetryInterval, Max: 2 * time.Minute}
	attempt := 1 // The same for all tasks, so that the gang is resubmitted as a whole.
	for _, t := range tasks {
		attempt = max(attempt, t.rejections+1)
	}
	for _, t := range tasks {
		t.submitting = false
		switch {
		case err == nil:
			t.submitAt, t.submittedAt = time.Time{}, now
		case errors.Is(err, engine.ErrRefused):
			t.exitReported = true
			d.cfg.OnStatus(&weirv1.TaskStatus{
				TaskId: t.spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{Message: err.Error(), Permanent: true},
			})
		default:
			t.submitAt, t.rejections = now.Add(retry.Delay(attempt)), attempt
			d.setWaitReason(t, err.Error())
		}
	}
}

// stopCanceled requests that the engine stop the canceled tasks, and repeats the request after their grace period.
func (d *Dispatcher) stopCanceled(ctx context.Context, now time.Time, wakeAt func(time.Time)) {
	var ids []string
	for _, id := range slices.Sorted(maps.Keys(d.tasks)) {
		t := d.tasks[id]
		if t.ctx.Err() == nil || t.exitReported || t.submitting || !t.submitAt.IsZero() {
			continue
		}
		if now.Before(t.removeAt) {
			wakeAt(t.removeAt)
			continue
		}
		t.removeAt = now.Add(taskspec.Grace(t.spec) + RetryInterval)
		wakeAt(t.removeAt)
		ids = append(ids, id)
	}
	if len(ids) == 0 {
		return
	}
	d.calls.Go(func() {
		if err := d.cfg.Engine.Remove(ctx, ids...); err != nil && ctx.Err() == nil {
			d.cfg.Logger.Warn("cannot stop tasks on the engine; retrying", "engine", d.cfg.Engine.Name(), "tasks", len(ids), "error", err)
		}
	})
}

// cleanUp removes finished tasks from the engine and the blob store. The next agent discovers any leftovers.
func (d *Dispatcher) cleanUp(ctx context.Context, ids []string) {
	if err := d.cfg.Engine.Remove(ctx, ids...); err != nil && ctx.Err() == nil {
		d.cfg.Logger.Warn("cannot remove finished tasks from the engine", "tasks", len(ids), "error", err)
	}
	for _, id := range ids {
		objects, err := d.cfg.Store.List(ctx, StatusPrefix(d.cfg.StatusRoot, id))
		for _, object := range objects {
			err = errors.Join(err, d.cfg.Store.Delete(ctx, object.Key))
		}
		if err != nil && ctx.Err() == nil {
			d.cfg.Logger.Warn("cannot delete a task's final status from the blob store", "task", id, "error", err)
		}
	}
}

// maxJobName bounds the length of the names in an engine's job list.
const maxJobName = 40

// jobName returns a readable name for a gang, in lower-case letters, digits and dashes, such as digits-7-train.
func jobName(spec *weirv1.TaskSpec) string {
	parts := strings.Split(spec.GetTaskId(), "/")
	words := []string{spec.GetWorkflow()}
	if number := spec.GetRunNumber(); number > 0 {
		words = append(words, fmt.Sprint(number))
	}
	if len(parts) > 1 {
		words = append(words, parts[1])
	}
	name := strings.ToLower(safeName(strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == "" }), "-")))
	return strings.Trim(name[:min(len(name), maxJobName)], "-")
}
