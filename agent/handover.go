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
func (d *dispatcher) submit(ctx context.Context, now time.Time, sooner func(time.Time)) {
	gangs := make(map[string][]*charge)
	for _, id := range slices.Sorted(maps.Keys(d.charges)) {
		c := d.charges[id]
		switch {
		case c.due.IsZero() || c.calling || c.ended:
		case c.ctx.Err() != nil:
			c.ended = true
			d.tell(skipped(c.spec, context.Cause(c.ctx)))
		case c.due.After(now):
			sooner(c.due)
		default:
			gangs[gangOf(id)] = append(gangs[gangOf(id)], c)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(gangs)) {
		charges := gangs[name]
		gang := engine.Gang{Name: jobName(charges[0].spec)}
		var err error
		for _, c := range charges {
			c.calling = true
			order, orderErr := d.order(c.spec)
			err = errors.Join(err, orderErr)
			gang.Tasks = append(gang.Tasks, engine.Task{Spec: c.spec, Order: order})
		}
		d.calls.Go(func() {
			if err == nil {
				err = d.engine.Submit(ctx, gang)
			}
			d.answer(func() { d.submitted(ctx, charges, err) })
		})
	}
}

// enqueue schedules a change of the task state on Run's goroutine.
func (d *dispatcher) answer(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.answers = append(d.answers, change)
	wake(d.news)
}

// finishSubmit records the result of a gang's submission.
func (d *dispatcher) submitted(ctx context.Context, charges []*charge, err error) {
	now := time.Now()
	if err != nil && ctx.Err() == nil {
		d.logger.Warn("cannot submit tasks to the engine", "engine", d.engine.Name(), "task", charges[0].spec.GetTaskId(), "error", err)
	}
	backoff := enginePause // The same for all tasks, so that the gang is resubmitted as a whole.
	for _, c := range charges {
		backoff = max(backoff, min(2*c.backoff, maxSubmitPause))
	}
	for _, c := range charges {
		c.calling = false
		switch {
		case err == nil:
			c.due, c.submitted = time.Time{}, now
		case errors.Is(err, engine.ErrRefused):
			c.ended = true
			d.tell(&weirv1.TaskStatus{
				TaskId: c.spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_LOST, Exit: &weirv1.Exit{Message: err.Error(), Permanent: true},
			})
		default:
			c.due, c.backoff = now.Add(backoff), backoff
			d.wait(c, err.Error())
		}
	}
}

// stopCanceled requests that the engine stop the canceled tasks, and repeats the request after their grace period.
func (d *dispatcher) remove(ctx context.Context, now time.Time, sooner func(time.Time)) {
	var ids []string
	for _, id := range slices.Sorted(maps.Keys(d.charges)) {
		c := d.charges[id]
		if c.ctx.Err() == nil || c.ended || c.calling || !c.due.IsZero() {
			continue
		}
		if now.Before(c.removeAt) {
			sooner(c.removeAt)
			continue
		}
		c.removeAt = now.Add(graceOf(c.spec) + enginePause)
		sooner(c.removeAt)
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
func (d *dispatcher) clean(ctx context.Context, ids []string) {
	if err := d.engine.Remove(ctx, ids...); err != nil && ctx.Err() == nil {
		d.logger.Warn("cannot remove finished tasks from the engine", "tasks", len(ids), "error", err)
	}
	for _, id := range ids {
		left, err := d.store.List(ctx, reportsOf(d.reports, id))
		for _, object := range left {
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
