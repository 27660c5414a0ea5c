package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// A process of a training job is late while it is unresponsive, for example frozen, swapped out or partitioned. It
// stays alive and keeps its slot, but is assigned no work (L5, I12). When it responds again, it gets work back and a
// longer timeout.

// maxShortPause is the longest pause after which a process gets a longer timeout. After a much longer pause, a longer
// timeout would only stall the other processes. The limit doubles with the timeout.
const maxShortPause = time.Second

// setLate marks a process of a training job as late, or as responsive if the entry has no reason, and reassigns the
// work.
func (c change) setLate(late *weirv1.TaskLate) error {
	o, err := c.FindTask(late.GetTaskId())
	if err != nil {
		return err
	}
	if !o.IsCurrent() || o.Step == nil || !proc.IsTraining(o.Step) || o.Task.CpuClass == "" {
		return fmt.Errorf("%w: task %s is not an active member of a training job", rules.ErrStale, late.TaskId)
	}
	if proc.IsLate(o.Task) == (late.Reason != "") {
		return nil
	}
	message := c.processPhrase(o)
	if late.Reason != "" {
		if err := c.maySetAside(o, late); err != nil {
			return err
		}
		o.Task.LateSince = c.timestamp()
		message += c.phrase(wording.Reported, late.Reason) + c.phrase(wording.Late)
	} else {
		pause := c.now.Sub(o.Task.LateSince.AsTime())
		if o.Task.Lapses == 0 || pause < maxShortPause<<o.Task.Lapses {
			o.Task.Lapses++
		}
		message += c.phrase(wording.Responsive, pause.Round(100*time.Millisecond))
		o.Task.LateSince = nil
	}
	return c.update(o.Run, func() error {
		c.emit(o.Run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_TASK_LATE, Step: o.Step.Name, TaskId: o.Task.Id, Pid: o.Task.Pid, Message: message,
		})
		return c.assign(o.Run, o.Step)
	})
}

// Trainings maps the id of each running, assigned training job to whether it has late processes.
func (m *Machine) Trainings() map[string]bool {
	ids := make(map[string]bool)
	for o := range m.currentIndex().training {
		for _, step := range o.run.Steps {
			if proc.IsAssignedTraining(step) {
				ids[o.run.Id+"/"+step.Name] = slices.ContainsFunc(step.Tasks, proc.IsLate)
			}
		}
	}
	return ids
}

// The leader decides to set a process aside based on a state that may be stale when the entry is applied: another
// server may have been set aside, or may have lost its copy. The checks in this file run when the entry is applied, so
// no order of proposals can drop the last copy of a healthy server (rule L7).

// maySetAside returns an error if an entry that sets a process aside is stale.
func (c change) maySetAside(o proc.Ref, late *weirv1.TaskLate) error {
	if !c.Has(rules.Links) {
		return nil
	}
	if proc.LastCopies(o.Step)[o.Task.Id] && (!late.LastCopy || late.Peer != "") {
		return fmt.Errorf("%w: task %s holds the last copy of a partition", rules.ErrStale, o.Task.Id)
	}
	procs := topology.RosterOf(o.Step)
	if needed := topology.MinWorkers(o.Step); needed > 1 && len(procs.Workers) <= needed && slices.Contains(procs.Workers, o.Task) {
		return fmt.Errorf("%w: the replicas of task %s do not fit in the memory of the other workers", rules.ErrStale, o.Task.Id)
	}
	if late.Peer == "" {
		return nil
	}
	others := slices.DeleteFunc(slices.Concat(procs.Workers, procs.Servers), func(t *weirv1.Task) bool { return t == o.Task })
	if !slices.ContainsFunc(others, func(t *weirv1.Task) bool { return t.Id == late.Peer }) {
		return fmt.Errorf("%w: task %s, at the other end of the link, is not working", rules.ErrStale, late.Peer)
	}
	// Without a worker and a server there is no new assignment, and the process would stay in the current one.
	for _, role := range []weirv1.Role{weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS} {
		if !slices.ContainsFunc(others, func(t *weirv1.Task) bool { return t.Role == role }) {
			return fmt.Errorf("%w: no other %s would be left if task %s were stopped", rules.ErrStale, taskid.RoleName(role), o.Task.Id)
		}
	}
	return nil
}

// lostToLink reports whether a healthy process was replaced to route around a failed link.
func (c change) lostToLink(o proc.Ref) bool {
	return c.Has(rules.Links) && len(o.Task.Exit.GetFailedLink()) > 0
}

// changeStraggler marks a process as a straggler or clears the mark, and reassigns the replicas.
func (c change) changeStraggler(change *weirv1.StragglerChange) error {
	o, err := c.FindTask(change.GetTaskId())
	if err != nil {
		return err
	}
	if !o.IsCurrent() || o.Step == nil || !proc.IsAssignedTraining(o.Step) || !proc.IsMember(o.Step.Assignment, o.Task.Id) {
		return fmt.Errorf("%w: task %s is not an active member of a training job", rules.ErrStale, change.TaskId)
	}
	message := c.phrase(wording.Reported, change.Reason)
	movesReplicas := func() bool {
		return topology.HasReplicaLimit(o.Task) && topology.CanRelieve(o.Step, topology.RosterOf(o.Step).Workers)
	}
	if change.Straggler == nil && movesReplicas() {
		message += c.phrase(wording.Recovered)
	}
	o.Task.Straggler = change.Straggler
	if movesReplicas() {
		message += c.phrase(wording.Relieved, *change.Straggler.ReplicaLimit)
	}
	return c.update(o.Run, func() error {
		c.emit(o.Run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_STRAGGLER, Step: o.Step.Name, TaskId: o.Task.Id, Pid: o.Task.Pid, Message: message})
		return c.assign(o.Run, o.Step)
	})
}

// changeFootprint merges a worker's measurement into the footprint of its job, and reviews the assignment.
func (c change) changeFootprint(change *weirv1.FootprintChange) error {
	o, err := c.FindTask(change.GetTaskId())
	if err != nil {
		return err
	}
	if !o.IsCurrent() || o.Step == nil || !proc.IsTraining(o.Step) {
		return fmt.Errorf("%w: task %s is not an active member of a training job", rules.ErrStale, change.TaskId)
	}
	return c.update(o.Run, func() error {
		o.Step.Footprint, _ = topology.MergeFootprint(o.Step, change.Footprint)
		if !proc.IsAssignedTraining(o.Step) || !proc.IsAssigned(o.Step) || len(o.Step.Assignment.Copies) == 0 {
			return nil
		}
		return c.assign(o.Run, o.Step)
	})
}

// If a lost worker's replica moves to another worker, its script starts twice: on that worker, and again when the
// replacement takes the replica back. If the script takes slowStartup or longer to start, the job therefore first waits
// for the replacement, for a quarter of the start-up time and at most maxReplacementWait.
const (
	slowStartup        = 2 * time.Second
	maxReplacementWait = 10 * time.Second
)

// awaitsReplacement reports whether the replicas of a lost worker stay unassigned for now, and starts or ends that
// wait. The leader commits an entry when the time is over.
func (c change) awaitsReplacement(step *weirv1.Step, procs topology.Roster) bool {
	isLost := func(m *weirv1.Member) bool {
		return len(m.Indices) > 0 && !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == m.TaskId && (proc.IsLive(t) || t.Preempted) })
	}
	startup := topology.Startup(step)
	isCostly := topology.FootprintOf(step).GetRestartsReplicas() && startup >= slowStartup
	isShort := len(procs.Workers) < int(proc.GroupOf(step, weirv1.Role_ROLE_WORKER).GetCount())
	if isCostly && isShort && proc.IsAssigned(step) && slices.ContainsFunc(step.Assignment.Workers, isLost) {
		if step.AwaitsReplacementUntil == nil {
			step.AwaitsReplacementUntil = timestamppb.New(c.now.Add(min(startup/4, maxReplacementWait)))
		}
		if c.now.Before(step.AwaitsReplacementUntil.AsTime()) {
			return true
		}
	}
	step.AwaitsReplacementUntil = nil
	return false
}
