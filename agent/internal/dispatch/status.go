package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// This file determines the status of a task from two sources: what the task stored, and whether the engine still runs
// it.

// pollStatuses reads the latest status of every task that has stored a new one.
func (d *Dispatcher) pollStatuses(ctx context.Context) {
	start := time.Now()
	objects, err := d.cfg.Store.List(ctx, d.cfg.StatusRoot)
	if err != nil {
		if ctx.Err() == nil {
			d.cfg.Logger.Warn("cannot read task statuses; retrying", "error", err)
		}
		return
	}
	d.polledAt = start
	newest := make(map[*task]string)
	for _, object := range objects { // keys ascend, so the last one wins
		id := taskOfKey(d.cfg.StatusRoot, object.Key)
		if t := d.tasks[id]; t != nil && object.Key > t.statusKey {
			newest[t] = object.Key
		} else if t == nil && id != "" && d.cleanupAt[id].IsZero() && d.cfg.HasLeader() {
			d.cleanupAt[id] = start.Add(RetryInterval) // a stray status, stored after the task was forgotten
		}
	}
	for t, key := range newest {
		content, err := d.cfg.Store.Get(ctx, key, maxStatusBytes)
		if errors.Is(err, blob.ErrNotFound) {
			continue // a newer status has replaced it
		}
		status := new(weirv1.TaskStatus)
		if err == nil {
			err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(content, status)
		}
		if err != nil {
			if ctx.Err() == nil {
				d.cfg.Logger.Warn("cannot read a task status", "task", t.spec.GetTaskId(), "error", err)
			}
			continue
		}
		restrictToTask(status, t.spec.GetTaskId())
		t.statusKey, t.status, t.readAt = key, status, time.Now()
		if !isFinal(status) && !t.exitReported {
			d.setWaitReason(t, "")
			d.cfg.OnStatus(proto.CloneOf(status))
		}
	}
}

// restrictToTask removes all information about other tasks and runs from a stored status, because user code may have
// written the status (EN5).
func restrictToTask(status *weirv1.TaskStatus, taskID string) {
	status.TaskId = taskID
	if manifest := status.GetSaved().GetManifest(); blob.CheckKey(manifest) != nil || !strings.HasPrefix(manifest, taskspec.CheckpointsPrefix(taskID)) {
		status.Saved = nil
	}
}

func isFinal(status *weirv1.TaskStatus) bool {
	return status != nil && status.GetState() != weirv1.TaskState_TASK_STATE_RUNNING && status.GetState() != weirv1.TaskState_TASK_STATE_PLACED
}

// setWaitReason reports why a task has not started, if the reason has changed.
func (d *Dispatcher) setWaitReason(t *task, reason string) {
	if t.waitReason != reason {
		t.waitReason = reason
		d.cfg.OnWait(t.spec.GetTaskId(), reason)
	}
}

// checkExit reports a task's exit once it is certain and its reason is available. If known is set, info is the engine's
// view of the task at listedAt.
func (d *Dispatcher) checkExit(t *task, info engine.TaskInfo, known bool, listedAt, now time.Time) {
	missing := !known && listedAt.Sub(t.submittedAt) > missingAfter // not measured from now, or an engine outage would lose tasks
	if known && info.State == engine.Running && t.placedAt.IsZero() {
		t.placedAt = now
	}
	silent := t.status == nil && !t.placedAt.IsZero() && now.Sub(t.placedAt) > silentAfter
	gone := missing || silent || (known && info.State == engine.Gone)
	if known && info.State == engine.Waiting && t.status == nil {
		d.setWaitReason(t, cmp.Or(info.Reason, "waits for "+d.cfg.Engine.Name()))
	}
	if gone && t.goneAt.IsZero() {
		t.goneAt = now
		d.nextPoll = time.Time{} // it may have stored a final status
		wait.Notify(d.wakeup)
	}
	if !isFinal(t.status) && (!gone || !d.polledAt.After(t.goneAt)) {
		return
	}
	status := t.status
	if !isFinal(status) { // it stored no final status
		status = &weirv1.TaskStatus{
			TaskId: t.spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_LOST, Pid: status.GetPid(), Saved: status.GetSaved(),
			Exit: &weirv1.Exit{Message: d.cfg.Engine.Name() + " no longer has a record of it", WithNode: true},
		}
		if silent {
			status.Exit.Message = fmt.Sprintf("the task did not report its status within %v of being scheduled; "+
				"check that %s can reach the blob store and the coordinators", silentAfter, cmp.Or(info.Machine, "its node"))
		} else if info.Exit != nil {
			status.Exit = proto.CloneOf(info.Exit)
		}
		taskspec.SetLossReason(status.Exit, status.Exit.Message)
	} else {
		status = proto.CloneOf(status)
		if status.GetExit().GetWithNode() {
			if !gone && now.Sub(t.readAt) < reasonTimeout {
				return
			}
			if message := info.Exit.GetMessage(); message != "" {
				taskspec.SetLossReason(status.Exit, message)
			}
		}
	}
	if context.Cause(t.ctx) == taskspec.ErrUnwanted {
		status.State = weirv1.TaskState_TASK_STATE_ENDED
	}
	t.exitReported = true
	d.setWaitReason(t, "")
	exit := status.GetExit()
	d.cfg.Logger.Info("task ended", "task", status.GetTaskId(), "state", status.GetState(), "code", exit.GetCode(), "signal", exit.GetSignal(),
		"message", exit.GetMessage(), "machine", info.Machine)
	d.cfg.OnStatus(status)
}
