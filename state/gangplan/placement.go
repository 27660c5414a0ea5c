package gangplan

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
)

// WaitingGang is a gang of a step that needs nodes, now or after a backoff.
type WaitingGang struct {
	NotBefore time.Time // zero without a backoff
	Gang      schedule.Gang
	// Predecessors are the steps whose processes must exit first.
	Predecessors []string
}

// WaitingGangs returns the waiting gangs of a run's steps.
func WaitingGangs(run *weirv1.Run) (gangs []WaitingGang) {
	if batchjob.StaysOutOfQueue(run) {
		return nil
	}
	for _, step := range run.Steps {
		// The processes of a deploy step belong to its deployment.
		if proc.IsDeploy(step) || !proc.IsActive(step) {
			continue
		}
		g := WaitingGang{Predecessors: proc.Predecessors(step)}
		if step.NotBefore != nil {
			g.NotBefore = step.NotBefore.AsTime()
		}
		stepGangs := GangsFor(run, step, run.Id+"/"+step.Name, demandsOf(step, waitingSlots(run, step)))
		if len(stepGangs) == 0 {
			stepGangs = growthGangs(run, step)
		} else if IsElasticCommand(step) {
			stepGangs[0].Optional = commandSlots(run, step, nextRound(step), step.Groups[0].Count, step.Groups[0].Most)
		}
		if len(stepGangs) == 0 && !g.NotBefore.IsZero() {
			gangs = append(gangs, g)
		}
		for _, g.Gang = range stepGangs {
			gangs = append(gangs, g)
		}
	}
	return gangs
}

// waitingSlots returns the empty slots of a step. A new attempt, or a preempted step, gets none until all its previous
// processes have exited.
func waitingSlots(run *weirv1.Run, step *weirv1.Step) []schedule.Task {
	if step.Gang != nil {
		return waitingGangSlots(run, step)
	}
	type slotKey struct {
		role  weirv1.Role
		index uint32
	}
	occupied := make(map[slotKey]bool)
	last := make(map[slotKey]uint32)
	for _, task := range step.Tasks {
		id, err := taskid.Parse(task.Id)
		if err != nil {
			continue
		}
		if id.Attempt != step.Attempt {
			if proc.IsLive(task) {
				return nil
			}
			continue
		}
		if task.Preempted && proc.IsLive(task) && step.State == weirv1.StepState_STEP_STATE_QUEUED {
			return nil
		}
		slot := slotKey{task.Role, task.Index}
		last[slot] = max(last[slot], id.Incarnation)
		occupied[slot] = occupied[slot] || (proc.IsLive(task) && !task.Leaving)
	}
	var slots []schedule.Task
	for _, group := range step.Groups {
		for _, index := range proc.Slots(group) {
			slot := slotKey{group.Role, index}
			if occupied[slot] {
				continue
			}
			id := taskid.ID{
				Run: run.Id, Step: step.Name, Attempt: step.Attempt,
				Role: group.Role, Index: index, Incarnation: max(last[slot], step.SkippedIncarnations) + 1,
			}
			slots = append(slots, slotOf(id, group.Resources))
		}
	}
	return slots
}

// waitingGangSlots returns the slots that a command gang needs, or none while the current round is placed or a
// process of an earlier round or attempt is alive.
func waitingGangSlots(run *weirv1.Run, step *weirv1.Step) []schedule.Task {
	for _, task := range step.Tasks {
		if id, err := taskid.Parse(task.Id); err == nil && (proc.IsLive(task) || proc.IsCurrentSlot(step, id)) {
			return nil
		}
	}
	return commandSlots(run, step, nextRound(step), 0, step.Groups[0].Count)
}

// slotOf returns the scheduler's task for a process that is to be started.
func slotOf(id taskid.ID, resources *weirv1.Resources) schedule.Task {
	return schedule.Task{TaskID: id.String(), Role: id.Role, Resources: schedule.FromProto(resources)}
}

// nextRound returns the round in which a command gang that has no processes is placed.
func nextRound(step *weirv1.Step) uint32 { return max(proc.RoundOf(step), step.SkippedRounds+1) }

// StartRound records that a round of a command gang is being placed. It pins the checkpoint version, so that all
// processes resume from the same one.
func StartRound(step *weirv1.Step, id taskid.ID) {
	if step.Gang != nil && (step.Gang.Attempt != id.Attempt || step.Gang.Round != id.Incarnation || id.Index == 0) {
		step.Gang = &weirv1.CommandGang{Attempt: id.Attempt, Round: id.Incarnation, Saved: step.Checkpoint.GetVersion()}
	}
}

// BackoffChecker returns a function that reports whether until is still in the future. It stores the earliest such time
// in nextExpiry.
func BackoffChecker(now time.Time, nextExpiry *time.Time) func(until time.Time) bool {
	return func(until time.Time) bool {
		if !until.After(now) {
			return false
		}
		if nextExpiry.IsZero() || until.Before(*nextExpiry) {
			*nextExpiry = until
		}
		return true
	}
}

// LiveLocations returns the role and node of each live task.
func LiveLocations(tasks []*weirv1.Task) []schedule.Location {
	var locations []schedule.Location
	for _, task := range tasks {
		if proc.IsLive(task) {
			locations = append(locations, schedule.Location{Role: task.Role, Node: task.Node})
		}
	}
	return locations
}

// OpenSlot is a slot that waits for a process, with its node selector.
type OpenSlot struct {
	schedule.Task
	Selector []*weirv1.Where
}

// PlannedGang is a command gang in a plan.
type PlannedGang struct {
	Run          *weirv1.Run
	Step         *weirv1.Step
	PreviousSize int
	// Size is the number of the gang's placements, and End is one more than their highest rank.
	Size, End uint32
}
