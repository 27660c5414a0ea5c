package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
)

// A process of a training job is late while it is unresponsive, for example frozen, swapped out or partitioned. It
// stays alive and keeps its slot, but is assigned no work (L5, I12). When it responds again, it gets work back and a
// longer timeout.

// maxShortPause is the longest pause after which a process gets a longer timeout. After a much longer pause, a longer
// timeout would only stall the other processes. The limit doubles with the timeout.
const maxShortPause = time.Second

// isLate reports whether a process is marked as unresponsive.
func isLate(task *weirv1.Task) bool { return task.GetLateSince() != nil }

// setLate marks a process of a training job as late, or as responsive if the entry has no reason, and reassigns the
// work.
func (c change) setLate(late *weirv1.TaskLate) error {
	o, err := c.findTask(late.GetTaskId())
	if err != nil {
		return err
	}
	if !o.isCurrent() || o.step == nil || !isTraining(o.step) || o.task.CpuClass == "" {
		return fmt.Errorf("%w: task %s is not an active member of a training job", ErrStale, late.TaskId)
	}
	if isLate(o.task) == (late.Reason != "") {
		return nil
	}
	message := c.processPhrase(o)
	if late.Reason != "" {
		if err := c.maySetAside(o, late); err != nil {
			return err
		}
		o.task.LateSince = c.timestamp()
		message += c.phrase(wording.Reported, late.Reason) + c.phrase(wording.Late)
	} else {
		pause := c.now.Sub(o.task.LateSince.AsTime())
		if o.task.Lapses == 0 || pause < maxShortPause<<o.task.Lapses {
			o.task.Lapses++
		}
		message += c.phrase(wording.Responsive, pause.Round(100*time.Millisecond))
		o.task.LateSince = nil
	}
	return c.update(o.run, func() error {
		c.emit(o.run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_TASK_LATE, Step: o.step.Name, TaskId: o.task.Id, Pid: o.task.Pid, Message: message,
		})
		return c.assign(o.run, o.step)
	})
}

// TrainingStatus describes a running training job for the leader's failure detection.
type TrainingStatus struct {
	Training string
	// Assigned is the log index of the current assignment.
	Assigned uint64
	// Saved is when the newest checkpoint was committed, or when the job started if it has none.
	Saved time.Time
	// Async is set if replicas do not wait for each other, so the job advances even while a worker is stalled.
	Async bool
	Tasks []TrainingTask
	// Awaited lists the replacements that have not joined yet, while the job is blocked on some. They exit with their
	// agents.
	Awaited []TrainingTask
}

// TrainingTask is a process of a training job.
type TrainingTask struct {
	ID, Node string
	Role     weirv1.Role
	Joined   time.Time
	// LateSince is zero if the process is responsive.
	LateSince time.Time
	Lapses    uint32
	// Redundant is set if other processes can do its work while it is late.
	Redundant bool
	// LastCopy is set if losing the process rolls the job back to its newest checkpoint.
	LastCopy bool
}

// Trainings maps the id of each running, assigned training job to whether it has late processes.
func (m *Machine) Trainings() map[string]bool {
	ids := make(map[string]bool)
	for o := range m.currentIndex().training {
		for _, step := range o.run.Steps {
			if isAssignedTraining(step) {
				ids[o.run.Id+"/"+step.Name] = slices.ContainsFunc(step.Tasks, isLate)
			}
		}
	}
	return ids
}

func isAssignedTraining(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_RUNNING && step.Assignment != nil && isTraining(step)
}

// Watch returns the status of a training job. ok is false unless the job is running and has an assignment.
func (m *Machine) Watch(trainingID string) (status TrainingStatus, ok bool) {
	_, step, err := m.findTraining(trainingID)
	if err != nil || step.State != weirv1.StepState_STEP_STATE_RUNNING || step.Assignment == nil {
		return status, false
	}
	status = TrainingStatus{Training: trainingID, Assigned: step.Assignment.Fence.GetIndex(), Saved: step.StartedAt.AsTime()}
	if config, err := topologyOf(step); err == nil {
		status.Async = config.Mode == workflow.ModeAsync || config.Mode == workflow.ModeSSP
	}
	if step.Checkpoint != nil {
		status.Saved = step.Checkpoint.CommittedAt.AsTime()
	}
	soleCopies := lastCopies(step)
	responsive := make(map[weirv1.Role]int)
	isBlocked := len(step.Assignment.Copies) > 0 && !allMembersLive(step)
	for _, task := range step.Tasks {
		id, err := ParseTaskID(task.Id)
		if err != nil || !isLive(task) || !isCurrentSlot(step, id) || task.Preempted {
			continue
		}
		if task.CpuClass == "" {
			if isBlocked && m.node(task.Node).GetEngine() == "" {
				status.Awaited = append(status.Awaited, TrainingTask{ID: task.Id, Node: task.Node, Role: task.Role})
			}
			continue
		}
		t := TrainingTask{ID: task.Id, Node: task.Node, Role: task.Role, Joined: task.StartedAt.AsTime(), Lapses: task.Lapses, LastCopy: soleCopies[task.Id]}
		if isLate(task) {
			t.LateSince = task.LateSince.AsTime()
		} else {
			responsive[task.Role]++
		}
		status.Tasks = append(status.Tasks, t)
	}
	for i := range status.Tasks {
		t := &status.Tasks[i]
		t.Redundant = m.Has(RuleLate) && len(step.Assignment.Copies) > 0 && responsive[t.Role] > 1
	}
	return status, true
}
