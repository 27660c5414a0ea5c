package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Work returns the resources that each step and deployment holds on a node, largest first.
func (m *Machine) Work(node string) (work []*weirv1.WorkShare) {
	runs, deployments := m.currentIndex().ownersOn(node)
	var others *weirv1.WorkShare // the total of all hidden teams
	for _, o := range append(runs, deployments...) {
		byName := make(map[string]*weirv1.WorkShare)
		if !o.visibleTo(m) {
			byName[schedule.OthersWork] = others
		}
		for _, task := range o.usageByNode[node].tasks {
			share := o.share(task)
			if !o.visibleTo(m) {
				share = &weirv1.WorkShare{Name: schedule.OthersWork}
			}
			if known := byName[share.Name]; known != nil {
				share = known
			} else {
				share.Kept = &weirv1.Resources{}
				byName[share.Name] = share
				work = append(work, share)
			}
			share.Processes++
			share.Kept = schedule.FromProto(share.Kept).Plus(schedule.FromProto(task.GetResources())).Proto()
		}
		others = cmp.Or(others, byName[schedule.OthersWork])
	}
	slices.SortStableFunc(work, func(a, b *weirv1.WorkShare) int {
		return cmp.Or(cmp.Compare(b.Kept.CpuMillis, a.Kept.CpuMillis), cmp.Compare(b.Kept.MemoryBytes, a.Kept.MemoryBytes), cmp.Compare(a.Name, b.Name))
	})
	return work
}

// share returns an empty WorkShare that identifies the step or deployment of a task.
func (o *owner) share(task *weirv1.Task) *weirv1.WorkShare {
	switch {
	case o.run != nil:
		id, err := ParseTaskID(task.Id)
		if err != nil {
			return &weirv1.WorkShare{Name: fmt.Sprintf("run %d", o.run.Number), Run: o.run.Number, Team: teamName(o.run.Team)}
		}
		return &weirv1.WorkShare{Name: WorkName(o.run, id.Step), Run: o.run.Number, Step: id.Step, Team: teamName(o.run.Team)}
	case isPool(o.deployment):
		return &weirv1.WorkShare{Name: "deployments"}
	}
	return &weirv1.WorkShare{Name: "deployment " + o.deployment.Name, Deployment: o.deployment.Name, Team: teamName(o.deployment.Team)}
}

// WorkName returns the display name of a step of a run.
func WorkName(run *weirv1.Run, step string) string { return fmt.Sprintf("run %d %s", run.Number, step) }

// Queue returns up to limit items of blocked work with their reasons: first the work that needs nodes, in plan order,
// then tasks that wait for something else. total counts all items. last maps the name of each item to the index of its
// last gang in the plan.
func (m *Machine) Queue(plan *schedule.Plan, o WaitReasons, limit int) (queue []*weirv1.WaitingWork, total int, last map[string]int) {
	last = make(map[string]int)
	known := make(map[string]*weirv1.WaitingWork)
	add := func(w *weirv1.WaitingWork) *weirv1.WaitingWork {
		if known[w.Name] != nil {
			return known[w.Name]
		}
		if total++; len(queue) < limit {
			queue, known[w.Name] = append(queue, w), w
		}
		return w
	}
	for i := range plan.Waiting {
		gang := &plan.Waiting[i]
		var w *weirv1.WaitingWork
		switch {
		case gang.Cause == weirv1.WaitCause_WAIT_CAUSE_PAUSE:
			continue
		case gang.Team != "" && !m.teams.Has(gang.Team):
			w = add(&weirv1.WaitingWork{Name: schedule.OthersWork, Since: timestamppb.New(gang.Since)})
		case len(queue) == limit && known[gang.Name] == nil:
			total++
			continue
		default:
			if w = m.waitingWork(gang.Key); w == nil {
				continue
			}
			if w = add(w); w.Reason == "" {
				w.Reason = o.capacityReason(gang.Work())
			}
		}
		w.Processes += uint32(len(gang.Tasks))
		w.Needs, last[w.Name] = schedule.FromProto(w.Needs).Plus(gang.Needs()).Proto(), i
	}
	for _, id := range slices.Sorted(maps.Keys(o.Tasks)) {
		if w := m.waitingWork(id); w != nil {
			w.Reason = o.Tasks[id]
			add(w)
		}
	}
	return queue, total, last
}

// QueuedGang describes a waiting gang of a plan, without the fields that the caller computes from the plan. It returns
// nil if the gang's run or deployment no longer exists.
func (m *Machine) QueuedGang(w *schedule.Waiting) *weirv1.QueuedGang {
	work := m.waitingWork(w.Key)
	if work == nil {
		return nil
	}
	run, _, _ := strings.Cut(w.Key, "/")
	gang := &weirv1.QueuedGang{
		Name: work.Name, Run: work.Run, Step: work.Step, Deployment: work.Deployment, Workflow: m.run(run).GetWorkflow(), Since: work.Since,
		Team: w.Team, Person: w.User, Priority: w.Priority, Processes: uint32(len(w.Tasks)), Needs: w.Needs().Proto(), Cause: w.Cause,
	}
	if r := w.Reservation; r != nil && r.For == w.Gang {
		gang.Reserved = r.Nodes
	}
	return gang
}

// IsPartOf reports whether the gang with the given key belongs to a run or to one of its descendants.
func (m *Machine) IsPartOf(key, runID string) bool {
	for key != "" {
		id, _, _ := strings.Cut(key, "/")
		if id == runID {
			return true
		}
		key = m.run(id).GetParent()
	}
	return false
}

// waitingWork identifies the step or deployment of a gang key or task id. It returns nil if that no longer exists.
func (m *Machine) waitingWork(key string) *weirv1.WaitingWork {
	first, rest, _ := strings.Cut(key, "/")
	second, _, _ := strings.Cut(rest, "/")
	switch first {
	case deploymentOwner:
		d := m.deployment(second)
		if d == nil {
			return nil
		}
		since := d.UpdatedAt
		if d.Next.GetStartedAt() != nil {
			since = d.Next.StartedAt
		}
		return &weirv1.WaitingWork{Name: "deployment " + second, Deployment: second, Since: since, Team: teamName(d.Team)}
	case poolOwner:
		pool := m.pool(second)
		if pool == nil {
			return nil
		}
		return &weirv1.WaitingWork{Name: "deployments", Since: pool.UpdatedAt}
	}
	run := m.run(first)
	for _, step := range run.GetSteps() {
		if step.Name != second {
			continue
		}
		since := cmp.Or(step.QueuedAt, run.SubmittedAt)
		return &weirv1.WaitingWork{Name: WorkName(run, second), Run: run.Number, Step: second, Since: timestamppb.New(since.AsTime()), Team: teamName(run.Team)}
	}
	return nil
}
