package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/internal/state/proc"
	"github.com/weir-ml/weir/internal/state/rules"
	"github.com/weir-ml/weir/internal/state/taskid"
	"github.com/weir-ml/weir/internal/state/topology"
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
	if late.Peer == "" {
		return nil
	}
	procs := topology.RosterOf(o.Step)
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
	if s := change.Straggler; s != nil && s.ReplicaLimit != nil {
		message += c.phrase(wording.Relieved, *s.ReplicaLimit)
	} else if s == nil && topology.HasReplicaLimit(o.Task) {
		message += c.phrase(wording.Recovered)
	}
	o.Task.Straggler = change.Straggler
	return c.update(o.Run, func() error {
		c.emit(o.Run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_STRAGGLER, Step: o.Step.Name, TaskId: o.Task.Id, Pid: o.Task.Pid, Message: message})
		return c.assign(o.Run, o.Step)
	})
}
