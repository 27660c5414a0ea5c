package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Work on a node is what steps and deployments keep of it, whoever has most first.
func (m *Machine) Work(node string) (work []*weirv1.WorkShare) {
	runs, deployments := m.fresh().on(node)
	var others *weirv1.WorkShare // of all other teams
	for _, o := range append(runs, deployments...) {
		byName := make(map[string]*weirv1.WorkShare)
		if !o.seenBy(m) {
			byName[schedule.OthersWork] = others
		}
		for _, task := range o.held[node].tasks {
			share := o.share(task)
			if !o.seenBy(m) {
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

// share names the step or deployment that a task belongs to.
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

// WorkName is how people call a step of a run.
func WorkName(run *weirv1.Run, step string) string { return fmt.Sprintf("run %d %s", run.Number, step) }

// RunsOn returns the runs that have processes on some nodes, without specs and events.
func (m *Machine) RunsOn(nodes []schedule.Node) (runs []*weirv1.Run) {
	known := make(map[*owner]bool)
	for _, node := range nodes {
		owners, _ := m.fresh().on(node.Name)
		for _, o := range owners {
			if !known[o] && o.seenBy(m) {
				known[o] = true
				runs = append(runs, listed(o.run))
			}
		}
	}
	return runs
}

// AddHolders tells the nodes of Room who has what is not free on them.
func (m *Machine) AddHolders(room []schedule.Node) {
	for i, node := range room {
		for _, share := range m.Work(node.Name) {
			room[i].Holders = append(room[i].Holders, schedule.Holder{Name: share.Name, Team: share.Team, Held: schedule.FromProto(share.Kept)})
		}
	}
}

// Queue returns the work that does not get on, each with its reason: first what lacks processes, in the order in which it gets them, and then
// tasks that wait for something else. It has at most so many, and says how many there are. gangs are those of the first part, by the names
// of the work.
func (m *Machine) Queue(o Obstacles, now time.Time, limit int) (queue []*weirv1.WaitingWork, total int, gangs map[string][]schedule.Gang) {
	gangs = make(map[string][]schedule.Gang)
	known := make(map[string]*weirv1.WaitingWork)
	add := func(w *weirv1.WaitingWork) *weirv1.WaitingWork {
		if known[w.Name] != nil {
			return known[w.Name]
		}
		known[w.Name] = w
		if total++; len(queue) < limit {
			queue = append(queue, w)
		}
		return w
	}
	waiting, _ := m.For(nil).Waiting(now)
	for _, gang := range waiting {
		reason := o.Room[gang.Key]
		if reason == "" || gang.Kind == schedule.Spare {
			continue // It gets its nodes in a moment, or does well without.
		}
		w := m.waiter(gang.Key)
		if w == nil {
			if w = m.For(nil).waiter(gang.Key); w == nil {
				continue
			}
			w, reason = &weirv1.WaitingWork{Name: schedule.OthersWork, Since: w.Since}, ""
		}
		w.Reason = reason
		w = add(w)
		for _, place := range gang.Places {
			w.Processes++
			w.Needs = schedule.FromProto(w.Needs).Plus(place.Resources).Proto()
		}
		if len(gangs) < limit || gangs[w.Name] != nil {
			gangs[w.Name] = append(gangs[w.Name], gang)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(o.Tasks)) {
		if w := m.waiter(id); w != nil {
			w.Reason = o.Tasks[id]
			add(w)
		}
	}
	return queue, total, gangs
}

// waiter names the step or deployment of a gang or task; nil if there is none any more.
func (m *Machine) waiter(key string) *weirv1.WaitingWork {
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
		since := step.QueuedAt
		if since == nil {
			since = run.SubmittedAt
		}
		return &weirv1.WaitingWork{Name: WorkName(run, second), Run: run.Number, Step: second, Since: timestamppb.New(since.AsTime()), Team: teamName(run.Team)}
	}
	return nil
}
