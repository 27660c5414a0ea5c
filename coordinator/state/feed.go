package state

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/workflow"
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
	f.nodes, f.settings = f.nodes || c.NodeList, f.settings || c.QueueSettings
	maps.Copy(f.runs, c.Runs)
	maps.Copy(f.deployments, c.Deployments)
	maps.Copy(f.pools, c.Pools)
}

// QueueUpdate is an incremental update for a schedule.Queue. It shares no mutable memory with the state.
type QueueUpdate struct {
	// Nodes lists all schedulable nodes if NewNodes is set.
	Nodes    []schedule.Node
	NewNodes bool
	// quarantined lists the nodes that are missing from Nodes because of a fault.
	quarantined []schedule.Node
	Sources     []Source
	// Later is when Read must be called again even without a new entry, or zero.
	Later time.Time

	settings    *weirv1.QueueSettings
	newSettings bool
	usage       *weirv1.Usage
	heads       *weirv1.Heads
}

// Source holds the waiting gangs and the allocations of one run, deployment or pool.
type Source struct {
	// Name identifies the source. For a run it is the run id.
	Name    string
	Gangs   []schedule.Gang
	Holders []schedule.Allocation
}

// Apply passes everything except Nodes to q.
func (d *QueueUpdate) Apply(q *schedule.Queue) {
	if d.NewNodes {
		q.SetQuarantined(d.quarantined)
	}
	if d.newSettings {
		q.Configure(d.settings)
	}
	for _, s := range d.Sources {
		q.Put(s.Name, s.Gangs, s.Holders)
	}
	q.Restore(d.usage, d.heads)
}

// Read returns the changes since the last call. hasSession is as for Evacuations.
func (f *Feed) Read(m *Machine, now time.Time, hasSession func(taskID string) bool) (update QueueUpdate) {
	x := m.currentIndex()
	if !f.initialized {
		*f = Feed{initialized: true, all: true, nodes: true, settings: true, runs: make(map[string]bool), deployments: make(map[string]bool), pools: make(map[string]bool)}
		f.rejected = make(map[string]bool)
		update.usage, update.heads = m.state.Usage, m.state.Heads
	}
	if f.all {
		for _, run := range m.state.Runs {
			if o := x.runs[run.Id]; o.unfinished || len(o.usageByNode) > 0 {
				f.runs[run.Id] = true
			}
		}
		for _, o := range x.servers {
			if isPool(o.deployment) {
				f.pools[o.deployment.Pool] = true
			} else {
				f.deployments[o.deployment.Name] = true
			}
		}
	}
	schedulable := sync.OnceValue(m.SchedulableNodes)
	if update.NewNodes = f.nodes; f.nodes {
		update.Nodes, update.quarantined = schedulable(), m.quarantinedNodes()
		maps.Copy(f.runs, f.rejected)
	}
	update.settings, update.newSettings = m.state.QueueSettings, f.settings
	withheld := make(map[string]bool)
	for _, id := range slices.Sorted(maps.Keys(f.runs)) { // Ids sort by creation time, as do the lines of the queue.
		s := Source{Name: id}
		delete(f.rejected, id)
		if o := x.runs[id]; o != nil {
			s.Holders = m.allocationsOfRun(o)
			for _, g := range o.gangs {
				switch {
				case len(g.gang.Tasks) == 0:
				case m.allExited(o.run, g.predecessors):
					g.gang.NotBefore = g.notBefore
					gang := m.withQueueInfo(o.run, g.gang)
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
		update.Sources = append(update.Sources, Source{Name: deploymentOwner + "/" + name, Holders: allocationsOfServer(x.deployments[name])})
	}
	for name := range f.pools {
		update.Sources = append(update.Sources, Source{Name: poolOwner + "/" + name, Holders: allocationsOfServer(x.pools[name])})
	}
	*f = Feed{initialized: true, runs: withheld, rejected: f.rejected, deployments: make(map[string]bool), pools: make(map[string]bool)}

	// Replicas and replacements are few and depend on the time, so they are recomputed on every call.
	urgent, nextCheck := m.Evacuations(now, hasSession)
	for i := range urgent {
		urgent[i].Moves = true
	}
	inBackoff := backoffChecker(now, &nextCheck)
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
	update.Sources, update.Later = append(update.Sources, Source{Name: "urgent/", Gangs: urgent}), nextCheck
	return update
}

// withQueueInfo returns the gang of a step with the attributes that determine its position in the queue.
func (m *Machine) withQueueInfo(run *weirv1.Run, gang schedule.Gang) schedule.Gang {
	name := gang.Work()[len(run.Id)+1:]
	index := slices.IndexFunc(run.Steps, func(step *weirv1.Step) bool { return step.Name == name })
	step := run.Steps[index]
	gang.Name, gang.User, gang.Priority = WorkName(run, step.Name), run.User, run.Priority
	gang.Arrival, gang.Since = arrivalOf(run, index), step.QueuedAt.AsTime()
	gang.PerNode, gang.WholeNodes = int(step.PerNode), step.WholeNodes
	if workflow.LimitsDisk(step) {
		gang.Where = append(slices.Clip(gang.Where), schedule.EnforcesDiskLimits)
	}
	gang.Preemptible = gang.Kind == schedule.Spare && step.Gang == nil || m.isPreemptible(step) || gang.Kind == schedule.Stalled && m.preemptibleIfStalled(step)
	if gang.Kind == schedule.Start {
		gang.TimeLimit, gang.Grace = maxRuntime(run, step), milliseconds(step.GraceMs)
	}
	if gang.Tasks[0].Role == weirv1.Role_ROLE_WORKER {
		gang.Near = nearData(run, step)
	}
	return gang
}

// siblingGap is the virtual delay between the arrival times of sibling gangs.
const siblingGap = time.Hour

// arrivalOf returns the virtual submission time of a step: that of its run, plus siblingGap for each earlier sibling.
// Siblings are steps with the same dependencies, and the child runs of one loop. This interleaves a sweep with its
// owner's other runs.
func arrivalOf(run *weirv1.Run, index int) schedule.Arrival {
	siblings, _ := strconv.Atoi(run.Parent[strings.LastIndex(run.Parent, "/")+1:]) // 0 without a parent
	for _, previous := range run.Steps[:index] {
		if slices.Equal(previous.Needs, run.Steps[index].Needs) {
			siblings++
		}
	}
	return schedule.Arrival{UnixNano: run.SubmittedAt.AsTime().Add(time.Duration(siblings) * siblingGap).UnixNano(), Run: run.Number, Step: index}
}

// maxRuntime returns how long a step can hold resources after it starts, or 0 if it has no time limit.
func maxRuntime(run *weirv1.Run, step *weirv1.Step) time.Duration {
	var limit time.Duration
	if step.TimeoutMs > 0 {
		limit = max(milliseconds(step.TimeoutMs)-milliseconds(step.WorkedMs), time.Millisecond)
	}
	if runTimeout := milliseconds(run.TimeoutMs); runTimeout > 0 && !step.OutlivesFailure && (limit == 0 || runTimeout < limit) {
		limit = runTimeout
	}
	if limit == 0 {
		return 0
	}
	return limit + workflow.Grace(step.GraceMs)
}

func milliseconds(n uint64) time.Duration { return time.Duration(min(n, 1<<42)) * time.Millisecond }

// maxNear limits the preferred nodes of a gang.
const maxNear = 8

// nearData returns the nodes that probably have a step's data cached: those that ran workers of the step or of its
// dependencies.
func nearData(run *weirv1.Run, step *weirv1.Step) (nodes []string) {
	for _, name := range append([]string{step.Name}, step.Needs...) {
		for _, task := range findStep(run, name).GetTasks() {
			if task.Role == weirv1.Role_ROLE_WORKER && len(nodes) < maxNear && !slices.Contains(nodes, task.Node) {
				nodes = append(nodes, task.Node)
			}
		}
	}
	return nodes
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
			h := newAllocation(key, preemptibility, tasks)
			h.Name, h.Team, h.User, h.Priority = WorkName(run, step.Name), teamName(run.Team), run.User, run.Priority
			if limit := maxRuntime(run, step); limit > 0 {
				if h.Ends = h.Started.Add(limit); step.StartedAt != nil {
					h.Ends = step.StartedAt.AsTime().Add(limit)
				}
			}
			h.Saved, h.Worked = savedAt(step), milliseconds(step.WorkedMs)
			allocations = append(allocations, h)
		}
		spare := spares(step)
		for _, task := range step.Tasks {
			switch {
			case !isLive(task):
			case isYielding(step, task):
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
	tasks := slices.DeleteFunc(slices.Clone(o.deployment.Tasks), func(task *weirv1.Task) bool { return !isLive(task) })
	h, share := newAllocation(tasks[0].Id, schedule.Permanent, tasks), o.share(nil)
	h.Name, h.Team = share.Name, share.Team
	return []schedule.Allocation{h}
}

func newAllocation(key string, preemptibility schedule.Preemptibility, tasks []*weirv1.Task) schedule.Allocation {
	h := schedule.Allocation{Key: key, TaskID: tasks[0].Id, Preemptibility: preemptibility, Started: tasks[0].PlacedAt.AsTime()}
	nodeIndex := make(map[string]int) // index in h.Held, by node
	for _, task := range tasks {
		i, known := nodeIndex[task.Node]
		if !known {
			i, nodeIndex[task.Node], h.Held = len(h.Held), len(h.Held), append(h.Held, schedule.NodeUsage{Node: task.Node})
		}
		h.Held[i].Resources = h.Held[i].Resources.Plus(schedule.FromProto(task.Resources))
		h.AddMarks(task.BackfilledFor, task.Overdue, task.Guaranteed)
		if placedAt := task.PlacedAt.AsTime(); placedAt.Before(h.Started) {
			h.Started = placedAt
		}
	}
	return h
}

// Preemptions returns the entry that applies the preemptions of a plan.
func Preemptions(plan *schedule.Plan) *weirv1.Entry {
	all := new(weirv1.Preemptions)
	for _, p := range plan.Preemptions {
		id, _ := ParseTaskID(p.Victim.TaskID) // The id comes from the state, so it is valid.
		preemption := &weirv1.Preemption{RunId: id.Run, Step: id.Step, Attempt: id.Attempt, Reason: id.Step + " is preempted " + p.Reason()}
		preemption.Stalled = p.Why == schedule.WhyStalled
		if p.Victim.Preemptibility == schedule.UntilNeeded {
			preemption.TaskId, preemption.Reason = p.Victim.TaskID, "spare "+describeSlot(id)+" is preempted "+p.Reason()
		}
		if p.Why == schedule.WhyGrows {
			preemption.Grows, preemption.Reason = true, p.Reason()
		}
		all.Preemptions = append(all.Preemptions, preemption)
	}
	return &weirv1.Entry{Command: &weirv1.Entry_Preempt{Preempt: all}}
}
