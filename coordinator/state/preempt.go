package state

import (
	"errors"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// The scheduler decides who is preempted; this file carries that out. A training that makes versions first yields: it commits a checkpoint and
// stands still. Then, and at once for all other steps, the processes are told to end and the step is queued again in the same attempt.

// A training without a grace of its own has yieldPatience for its last checkpoint, and the time that a slow store takes to write it.
const (
	yieldPatience           = 30 * time.Second
	slowStoreBytesPerSecond = 50 << 20
)

// reasonPreempted is the Step.reason of a command that the scheduler has preempted. It is part of the replicated state.
const reasonPreempted = "it was preempted"

// preemptible reports whether the scheduler may take all room from a step.
func (m *Machine) preemptible(step *weirv1.Step) bool {
	if !m.Has(RulePreempt) || deploys(step) || step.Children != nil || trains(step) && !knowsCopies(step) {
		return false
	}
	if step.Preemptible != nil {
		return *step.Preemptible
	}
	return !slices.ContainsFunc(step.Groups, func(g *weirv1.TaskGroup) bool { return g.Role == weirv1.Role_ROLE_COMMAND })
}

// dissolvable reports whether a step that cannot go on may be queued again, whatever it says of preemption.
func (m *Machine) dissolvable(step *weirv1.Step) bool {
	return m.Has(RulePreempt) && trains(step) && knowsCopies(step)
}

// knowsCopies reports whether no process of a training is of a release without copies. Those cannot yield either.
func knowsCopies(step *weirv1.Step) bool {
	return !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return live(t) && t.CpuClass != "" && !t.Copies })
}

// isYielding reports whether a live task is on its way out, so that its room will be free without another decision.
func isYielding(step *weirv1.Step, task *weirv1.Task) bool {
	if !live(task) {
		return false
	}
	id, err := ParseTaskID(task.Id)
	return err != nil || step.Yield != nil || !active(step) || !holds(step, task, id)
}

// savedAt returns when the work began that a step would lose if it ended now: at its newest checkpoint, or at its start. It is zero for a step
// without processes.
func savedAt(step *weirv1.Step) (at time.Time) {
	if step.StartedAt != nil {
		at = step.StartedAt.AsTime()
	} else if i := slices.IndexFunc(step.Tasks, live); i >= 0 {
		at = step.Tasks[i].PlacedAt.AsTime()
	} else {
		return time.Time{}
	}
	if saved := step.Checkpoint.GetCommittedAt(); saved != nil && saved.AsTime().After(at) {
		return saved.AsTime()
	}
	return at
}

// preempt takes room from steps. What does not fit the state any more is passed over.
func (c change) preempt(preemptions []*weirv1.Preemption) error {
	var problems error
	for _, p := range preemptions {
		run := c.run(p.GetRunId())
		step := findStep(run, p.GetStep())
		switch {
		case step == nil || !active(step) || step.Attempt != p.Attempt || step.Yield != nil:
		case p.TaskId != "":
			problems = errors.Join(problems, c.preemptSpare(run, step, p))
		case (c.preemptible(step) || p.Stalled && c.dissolvable(step)) && holdsRoom(step):
			problems = errors.Join(problems, c.preemptStep(run, step, orElse(p.Reason, step.Name+" is preempted")))
		}
	}
	return problems
}

// requeue ends the processes of a step and queues it again, because a person wants that. The step need not be preemptible, and has its whole
// timeout again. reason is a sentence for an event of the run.
func (c change) requeue(run *weirv1.Run, step *weirv1.Step, reason string) error {
	if !active(step) || !holdsRoom(step) {
		return fmt.Errorf("%w: step %s of run %d has no process", ErrInvalid, step.Name, run.Number)
	}
	return c.update(run, func() error {
		c.tell(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_PREEMPTED, Step: step.Name, Message: reason})
		err := c.vacate(run, step, "it was requeued")
		step.WorkedMs = 0
		return err
	})
}

// holdsRoom reports whether a step has a process that is still wanted.
func holdsRoom(step *weirv1.Step) bool {
	return slices.ContainsFunc(step.Tasks, func(task *weirv1.Task) bool {
		id, err := ParseTaskID(task.Id)
		return err == nil && live(task) && holds(step, task, id)
	})
}

func (c change) preemptStep(run *weirv1.Run, step *weirv1.Step, reason string) error {
	return c.update(run, func() error {
		c.tell(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_PREEMPTED, Step: step.Name, Message: reason})
		if !c.makesVersions(step) {
			return c.vacate(run, step, reasonPreempted)
		}
		step.Yield = &weirv1.Yield{Until: timestamppb.New(c.now.Add(yieldTime(step)))}
		return nil
	})
}

// yieldTime is how long a training may take for its last checkpoint.
func yieldTime(step *weirv1.Step) time.Duration {
	if step.GraceMs > 0 {
		return time.Duration(step.GraceMs) * time.Millisecond
	}
	return yieldPatience + time.Duration(step.Checkpoint.GetRawBytes()/slowStoreBytesPerSecond)*time.Second
}

// makesVersions reports whether a step is a training that can get on: it has a worker and a copy of each partition, and these answer.
func (m *Machine) makesVersions(step *weirv1.Step) bool {
	if !trains(step) || !isBegun(step) {
		return false
	}
	crew := crewOf(step)
	if len(step.Assignment.Copies) == 0 && !crew.whole {
		return false
	}
	away := func(task *weirv1.Task) bool { return !m.isReachable(task) }
	return slices.ContainsFunc(crew.workers, m.isReachable) && hasAllPartitions(step, slices.DeleteFunc(crew.servers, away))
}

// takeYielded ends a training that stands still at a committed checkpoint.
func (c change) takeYielded(o owned, version uint64) error {
	if o.step.GetYield() == nil || o.step.Checkpoint.GetVersion() < version {
		return fmt.Errorf("%w: no checkpoint was requested from task %s, or there is none at step %d", ErrStale, o.task.Id, version)
	}
	return c.update(o.run, func() error { return c.vacate(o.run, o.step, fmt.Sprintf("it was preempted at version %d", version)) })
}

// settleYields ends the trainings of a run whose last checkpoint will not come, or not in time.
func (c change) settleYields(run *weirv1.Run) (err error) {
	for _, step := range run.Steps {
		if step.Yield == nil || c.makesVersions(step) && c.now.Before(step.Yield.Until.AsTime()) {
			continue
		}
		reason := fmt.Sprintf("it was preempted, could not commit another checkpoint, and goes back to version %d", step.Checkpoint.GetVersion())
		err = errors.Join(err, c.vacate(run, step, reason))
	}
	return err
}

// alarmOf returns when time alone changes a run: a timeout passes, or the time for a last checkpoint. It is zero if neither will.
func alarmOf(run *weirv1.Run) time.Time {
	first := workflow.Deadline(run)
	for _, step := range run.Steps {
		if until := step.Yield.GetUntil(); until != nil && (first.IsZero() || until.AsTime().Before(first)) {
			first = until.AsTime()
		}
	}
	return first
}

// vacate tells all processes of a step to end, and queues it again.
func (c change) vacate(run *weirv1.Run, step *weirv1.Step, reason string) error {
	step.StartsShort = trains(step) && (step.StartsShort && !isBegun(step) || !hasLeastSize(step, c.isReachable))
	for _, task := range step.Tasks {
		task.Preempted = task.Preempted || live(task)
	}
	if step.Gang != nil {
		step.Gang = &weirv1.CommandGang{Attempt: step.Attempt, Round: roundOf(step) + 1}
	}
	if a := step.Assignment; isBegun(step) { // The next one begins a new lineage, from the newest checkpoint.
		step.Assignment = &weirv1.Assignment{
			Training: a.Training, Fence: &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index},
			Lineage: a.Lineage, Replicas: a.Replicas, Partitions: a.Partitions,
		}
	}
	step.Preemptions++
	c.releasePlaced(step)
	return workflow.RequeueStep(run, step.Name, reason, c.now)
}

// isReachable reports whether the node of a task is connected.
func (m *Machine) isReachable(task *weirv1.Task) bool { return m.node(task.Node).GetConnected() }
