package gangplan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
)

// QueueUpdate is an incremental update for a schedule.Queue. It shares no mutable memory with the state.
type QueueUpdate struct {
	// Nodes lists all schedulable nodes if NewNodes is set.
	Nodes    []schedule.Node
	NewNodes bool
	// Quarantined lists the nodes that are missing from Nodes because of a fault.
	Quarantined []schedule.Node
	Sources     []Source
	// Later is when state.Feed.Read must be called again even without a new entry, or zero.
	Later time.Time

	Settings    *weirv1.QueueSettings
	NewSettings bool
	Usage       *weirv1.Usage
	Heads       *weirv1.Heads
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
		q.SetQuarantined(d.Quarantined)
	}
	if d.NewSettings {
		q.Configure(d.Settings)
	}
	for _, s := range d.Sources {
		q.Put(s.Name, s.Gangs, s.Holders)
	}
	q.Restore(d.Usage, d.Heads)
}

// siblingGap is the virtual delay between the arrival times of sibling gangs.
const siblingGap = time.Hour

// ArrivalOf returns the virtual submission time of a step: that of its run, plus siblingGap for each earlier sibling.
// Siblings are steps with the same dependencies, and the child runs of one loop. This interleaves a sweep with its
// owner's other runs.
func ArrivalOf(run *weirv1.Run, index int) schedule.Arrival {
	siblings, _ := strconv.Atoi(run.Parent[strings.LastIndex(run.Parent, "/")+1:]) // 0 without a parent
	siblings += rules.CountFunc(run.Steps[:index], func(previous *weirv1.Step) bool { return slices.Equal(previous.Needs, run.Steps[index].Needs) })
	return schedule.Arrival{UnixNano: run.SubmittedAt.AsTime().Add(time.Duration(siblings) * siblingGap).UnixNano(), Run: run.Number, Step: index}
}

// MaxRuntime returns how long a step can hold resources after it starts, or 0 if it has no time limit.
func MaxRuntime(run *weirv1.Run, step *weirv1.Step) time.Duration {
	var limit time.Duration
	if step.TimeoutMs > 0 {
		limit = max(rules.Milliseconds(step.TimeoutMs)-rules.Milliseconds(step.WorkedMs), time.Millisecond)
	}
	if runTimeout := rules.Milliseconds(run.TimeoutMs); runTimeout > 0 && !step.OutlivesFailure && (limit == 0 || runTimeout < limit) {
		limit = runTimeout
	}
	if limit == 0 {
		return 0
	}
	return limit + workflow.Grace(step.GraceMs)
}

// maxNear limits the preferred nodes of a gang.
const maxNear = 8

// NearData returns the nodes that probably have a step's data cached: those that ran workers of the step or of its
// dependencies.
func NearData(run *weirv1.Run, step *weirv1.Step) (nodes []string) {
	for _, name := range append([]string{step.Name}, step.Needs...) {
		for _, task := range proc.FindStep(run, name).GetTasks() {
			if task.Role == weirv1.Role_ROLE_WORKER && len(nodes) < maxNear && !slices.Contains(nodes, task.Node) {
				nodes = append(nodes, task.Node)
			}
		}
	}
	return nodes
}

// NewAllocation returns the resources that tasks hold, summed by node. tasks must not be empty.
func NewAllocation(key string, preemptibility schedule.Preemptibility, tasks []*weirv1.Task) schedule.Allocation {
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

// WorkName returns the display name of a step of a run.
func WorkName(run *weirv1.Run, step string) string { return fmt.Sprintf("run %d %s", run.Number, step) }

// Preemptions returns the entry that applies the preemptions of a plan.
func Preemptions(plan *schedule.Plan) *weirv1.Entry {
	all := new(weirv1.Preemptions)
	for _, p := range plan.Preemptions {
		id, _ := taskid.Parse(p.Victim.TaskID) // The id comes from the state, so it is valid.
		preemption := &weirv1.Preemption{RunId: id.Run, Step: id.Step, Attempt: id.Attempt, Reason: id.Step + " is preempted " + p.Reason()}
		preemption.Stalled = p.Why == schedule.WhyStalled
		if p.Victim.Preemptibility == schedule.UntilNeeded {
			preemption.TaskId, preemption.Reason = p.Victim.TaskID, "spare "+taskid.DescribeSlot(id)+" is preempted "+p.Reason()
		}
		if p.Why == schedule.WhyGrows {
			preemption.Grows, preemption.Reason = true, p.Reason()
		}
		all.Preemptions = append(all.Preemptions, preemption)
	}
	return &weirv1.Entry{Command: &weirv1.Entry_Preempt{Preempt: all}}
}
