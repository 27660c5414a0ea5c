package state

import (
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
)

// Feed keeps a schedule.Queue in sync with the state. It rereads only what entries have touched, so the cost of a
// scheduling pass does not grow with the number of waiting runs (QU1). The first Read of a zero Feed returns
// everything.
type Feed struct {
	initialized          bool
	all, nodes, settings bool
	// runs, deployments and pools have changed since the last Read. A run stays in the set while one of its steps waits
	// for processes to exit, because they may belong to another run.
	runs, deployments, pools map[string]bool
	// rejected holds the runs that wait after a node rejected them. They are reread whenever the node list changes,
	// because it determines which nodes they avoid.
	rejected map[string]bool
}

// Note records the changes of an entry for the next Read.
func (f *Feed) Note(c Changes) {
	if f == nil || !f.initialized {
		return
	}
	f.all = f.all || c.Rules
	f.nodes = f.nodes || c.NodeList
	f.settings = f.settings || c.QueueSettings
	maps.Copy(f.runs, c.Runs)
	maps.Copy(f.deployments, c.Deployments)
	maps.Copy(f.pools, c.Pools)
}

// Read returns the changes since the last call. hasSession is as for Evacuations.
func (f *Feed) Read(m *Machine, now time.Time, hasSession func(taskID string) bool) (update gangplan.QueueUpdate) {
	x := m.currentIndex()
	if !f.initialized {
		*f = Feed{
			initialized: true, all: true, nodes: true, settings: true, runs: make(map[string]bool),
			deployments: make(map[string]bool), pools: make(map[string]bool),
		}
		f.rejected = make(map[string]bool)
		update.Usage, update.Heads = m.state.Usage, m.state.Heads
	}
	if f.all {
		for _, run := range m.state.Runs {
			if o := x.runs[run.Id]; o.unfinished || len(o.usageByNode) > 0 {
				f.runs[run.Id] = true
			}
		}
		for _, o := range x.servers {
			if deploy.IsPool(o.deployment) {
				f.pools[o.deployment.Pool] = true
			} else {
				f.deployments[o.deployment.Name] = true
			}
		}
	}
	schedulable := sync.OnceValue(m.SchedulableNodes)
	update.NewNodes = f.nodes
	if f.nodes {
		update.Nodes, update.Quarantined = schedulable(), m.quarantinedNodes()
		maps.Copy(f.runs, f.rejected)
	}
	update.Settings = m.state.QueueSettings
	update.NewSettings = f.settings
	withheld := make(map[string]bool)
	for _, id := range slices.Sorted(maps.Keys(f.runs)) { // Ids sort by creation time, as do the lines of the queue.
		s := gangplan.Source{Name: id}
		delete(f.rejected, id)
		if o := x.runs[id]; o != nil {
			s.Holders = m.allocationsOfRun(o)
			for _, g := range o.gangs {
				switch {
				case len(g.Gang.Tasks) == 0:
				case m.allExited(o.run, g.Predecessors):
					g.Gang.NotBefore = g.NotBefore
					gang := m.withQueueInfo(o.run, g.Gang)
					if m.avoidRejections(&gang, schedulable) {
						f.rejected[id] = true
					}
					s.Gangs = append(s.Gangs, gang)
				default:
					withheld[id] = true
				}
			}
		}
		update.Sources = append(update.Sources, s)
	}
	for name := range f.deployments {
		update.Sources = append(update.Sources, gangplan.Source{Name: taskid.DeploymentOwner + "/" + name, Holders: allocationsOfServer(x.deployments[name])})
	}
	for name := range f.pools {
		update.Sources = append(update.Sources, gangplan.Source{Name: taskid.PoolOwner + "/" + name, Holders: allocationsOfServer(x.pools[name])})
	}
	*f = Feed{initialized: true, runs: withheld, rejected: f.rejected, deployments: make(map[string]bool), pools: make(map[string]bool)}

	// Replicas and replacements are few and depend on the time, so they are recomputed on every call.
	urgent, nextCheck := m.Evacuations(now, hasSession)
	for i := range urgent {
		urgent[i].Moves = true
	}
	inBackoff := gangplan.BackoffChecker(now, &nextCheck)
	for _, o := range x.servers {
		urgent = append(urgent, m.waitingReplicas(o.deployment, inBackoff)...)
	}
	for i, gang := range urgent {
		if o := m.ownerOf(gang.Tasks[0].TaskID); o.run != nil {
			urgent[i] = m.withQueueInfo(o.run, gang)
		} else {
			urgent[i].Name, urgent[i].Arrival.Step = o.share(nil).Name, i
		}
		m.avoidRejections(&urgent[i], schedulable)
	}
	update.Sources = append(update.Sources, gangplan.Source{Name: "urgent/", Gangs: urgent})
	update.Later = nextCheck
	return update
}

// withQueueInfo returns the gang of a step with the attributes that determine its position in the queue.
func (m *Machine) withQueueInfo(run *weirv1.Run, gang schedule.Gang) schedule.Gang {
	name := gang.Work()[len(run.Id)+1:]
	index := slices.IndexFunc(run.Steps, func(step *weirv1.Step) bool { return step.Name == name })
	step := run.Steps[index]
	gang.Name = gangplan.WorkName(run, step.Name)
	gang.User = run.User
	gang.Priority = run.Priority
	gang.Arrival, gang.Since = gangplan.ArrivalOf(run, index), step.QueuedAt.AsTime()
	gang.PerNode, gang.WholeNodes = int(step.PerNode), step.WholeNodes
	gang.Preemptible = (gang.Kind == schedule.Spare && step.Gang == nil) || m.isPreemptible(step) ||
		(gang.Kind == schedule.Stalled && m.preemptibleIfStalled(step))
	if gang.Kind == schedule.Start {
		gang.TimeLimit, gang.Grace = gangplan.MaxRuntime(run, step), rules.Milliseconds(step.GraceMs)
	}
	if gang.Tasks[0].Role == weirv1.Role_ROLE_WORKER {
		gang.Near = gangplan.NearData(run, step)
	}
	return gang
}

// allocationsOfRun returns the allocations of a run. Each step has one for its regular processes, one for those that
// are exiting, and one per spare worker.
func (m *Machine) allocationsOfRun(o *owner) (allocations []schedule.Allocation) {
	if len(o.usageByNode) == 0 {
		return nil
	}
	run := o.run
	for _, step := range run.Steps {
		var staying, leaving []*weirv1.Task
		add := func(key string, preemptibility schedule.Preemptibility, tasks ...*weirv1.Task) {
			if len(tasks) == 0 {
				return
			}
			h := gangplan.NewAllocation(key, preemptibility, tasks)
			h.Name, h.Team, h.User, h.Priority = gangplan.WorkName(run, step.Name), access.TeamName(run.Team), run.User, run.Priority
			if limit := gangplan.MaxRuntime(run, step); limit > 0 {
				h.Ends = h.Started.Add(limit)
				if step.StartedAt != nil {
					h.Ends = step.StartedAt.AsTime().Add(limit)
				}
			}
			h.Saved, h.Worked = proc.SavedAt(step), rules.Milliseconds(step.WorkedMs)
			allocations = append(allocations, h)
		}
		spare := gangplan.Spares(step)
		for _, task := range step.Tasks {
			switch {
			case !proc.IsLive(task):
			case proc.IsYielding(step, task):
				leaving = append(leaving, task)
			case slices.Contains(spare, task):
				add(task.Id, schedule.UntilNeeded, task)
			default:
				staying = append(staying, task)
			}
		}
		key, preemptibility := run.Id+"/"+step.Name, schedule.UntilEnd
		if m.isPreemptible(step) {
			preemptibility = schedule.UntilPreempted
		}
		add(key, preemptibility, staying...)
		add(key+"/leaving", schedule.Leaving, leaving...)
	}
	return allocations
}

func allocationsOfServer(o *owner) []schedule.Allocation {
	if o == nil || len(o.usageByNode) == 0 {
		return nil
	}
	tasks := slices.DeleteFunc(slices.Clone(o.deployment.Tasks), func(task *weirv1.Task) bool { return !proc.IsLive(task) })
	h := gangplan.NewAllocation(tasks[0].Id, schedule.Permanent, tasks)
	share := o.share(nil)
	h.Name, h.Team = share.Name, share.Team
	return []schedule.Allocation{h}
}
