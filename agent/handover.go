package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// This file has the dispatcher's calls to the engine. They can be slow, so they run asynchronously.

// submit submits the gangs that are due. It passes the time of any later work to wakeAt.
func (d *Dispatcher) submit(ctx context.Context, now time.Time, wakeAt func(time.Time)) {
	gangs := make(map[string][]*charge)
	for _, id := range slices.Sorted(maps.Keys(d.tasks)) {
		c := d.tasks[id]
		switch {
		case c.due.IsZero() || c.submitting || c.ended:
		case c.ctx.Err() != nil:
			c.ended = true
			d.onStatus(Skipped(c.spec, context.Cause(c.ctx)))
		case c.due.After(now):
			wakeAt(c.due)
		default:
			gangs[GangID(id)] = append(gangs[GangID(id)], c)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(gangs)) {
		tasks := gangs[name]
		gang := engine.Gang{Name: jobName(tasks[0].spec)}
		var err error
		for _, c := range tasks {
			c.submitting = true
			order, orderErr := d.encodeOrder(c.spec)
			err = errors.Join(err, orderErr)
			gang.Tasks = append(gang.Tasks, engine.Task{Spec: c.spec, Order: order})
		}
		d.calls.Go(func() {
			if err == nil {
				err = d.engine.Submit(ctx, gang)
			}
			d.enqueue(func() { d.finishSubmit(ctx, tasks, err) })
		})
	}
}

// enqueue schedules a change of the task state on Run's goroutine.
func (d *Dispatcher) enqueue(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.callbacks = append(d.callbacks, change)
	Notify(d.wakeup)
}

// finishSubmit records the result of a gang's submission.
func (d *Dispatcher) finishSubmit(ctx context.Context, tasks []*charge, err error) {
	now := time.Now()
	if err != nil && ctx.Err() == nil {
		d.logger.Warn("cannot submit tasks to the engine", "engine", d.engine.Name(), "task", tasks[0].spec.GetTaskId(), "error", err)
	}
	backoff := RetryInterval // The same for all tasks, so that the gang is resubmitted as a whole.
	for _, c := range tasks {
		backoff = max(backoff, min(2*c.backoff, maxSubmitBackoff))
	}
	for _, c := range tasks {
		c.submitting = false
		switch {
		case err == nil:
			c.due, c.submitted = time.Time{}, now
		case errors.Is(err, engine.ErrRefused):
			c.ended = true
			d.onStatus(&weirv1.TaskStatus{
				TaskId: c.spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{Message: err.Error(), Permanent: true},
			})
		default:
			c.due, c.backoff = now.Add(backoff), backoff
			d.setWaitReason(c, err.Error())
		}
	}
}

// stopCanceled requests that the engine stop the canceled tasks, and repeats the request after their grace period.
func (d *Dispatcher) stopCanceled(ctx context.Context, now time.Time, wakeAt func(time.Time)) {
	var ids []string
	for _, id := range slices.Sorted(maps.Keys(d.tasks)) {
		c := d.tasks[id]
		if c.ctx.Err() == nil || c.ended || c.submitting || !c.due.IsZero() {
			continue
		}
		if now.Before(c.removeAt) {
			wakeAt(c.removeAt)
			continue
		}
		c.removeAt = now.Add(Grace(c.spec) + RetryInterval)
		wakeAt(c.removeAt)
		ids = append(ids, id)
	}
	if len(ids) == 0 {
		return
	}
	d.calls.Go(func() {
		if err := d.engine.Remove(ctx, ids...); err != nil && ctx.Err() == nil {
			d.logger.Warn("cannot stop tasks on the engine; retrying", "engine", d.engine.Name(), "tasks", len(ids), "error", err)
		}
	})
}

// cleanUp removes finished tasks from the engine and the blob store. The next agent discovers any leftovers.
func (d *Dispatcher) cleanUp(ctx context.Context, ids []string) {
	if err := d.engine.Remove(ctx, ids...); err != nil && ctx.Err() == nil {
		d.logger.Warn("cannot remove finished tasks from the engine", "tasks", len(ids), "error", err)
	}
	for _, id := range ids {
		objects, err := d.store.List(ctx, statusPrefix(d.statusRoot, id))
		for _, object := range objects {
			err = errors.Join(err, d.store.Delete(ctx, object.Key))
		}
		if err != nil && ctx.Err() == nil {
			d.logger.Warn("cannot delete a task's final status from the blob store", "task", id, "error", err)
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
