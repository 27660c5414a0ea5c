// Package replay runs jobs through the scheduler on virtual time, to evaluate queue settings. It uses the same
// scheduler as the leader, and simulates only nodes and processes. Processes start instantly, never fail, and run for
// the time that their job specifies.
//
// Start with Run.
package replay

import (
	"cmp"
	"container/heap"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
)

// Job describes a gang and its run time. Times are relative to the start of the replay.
type Job struct {
	Team, User string
	Priority   weirv1.Priority
	Submitted  time.Duration
	// RunTime is the time that the job needs to finish. Limit is the time limit at which it is killed, or 0 for none.
	RunTime, Limit time.Duration
	Groups         []Group
	// PerNode and WholeNodes are as in schedule.Gang.
	PerNode    int
	WholeNodes bool
	// Preemptible jobs checkpoint their work when they are preempted, like training jobs.
	Preemptible bool
}

// Group is a set of identical processes.
type Group struct {
	Role  weirv1.Role
	Count int
	Each  schedule.Resources
}

// Setup is the cluster on which jobs are replayed.
type Setup struct {
	Nodes    []schedule.Node
	Settings *weirv1.QueueSettings
	// Handover is how long a preempted job keeps its resources to write a checkpoint, and Restart is how long it takes
	// to resume. The job makes no progress during either.
	Handover, Restart time.Duration
	// Watch, if not nil, is called with each plan before it is applied, and with the allocations by job index.
	Watch func(now time.Duration, plan *schedule.Plan, allocs map[int]*schedule.Allocation)
}

// Outcome is the result of a job.
type Outcome struct {
	// Done is false for a job that never started because it exceeds the nodes or its owner's limits.
	Done bool
	// Started is when the job first started, and Ended is when it finished. Waited is its total time in the queue.
	Started, Ended, Waited time.Duration
	Preemptions            int
}

// epoch is the scheduler's time at the start of a replay. It cannot be the zero time, which means "never".
var epoch = time.Unix(0, 0)

// Index returns the job index for the key of a gang or allocation in a replay.
func Index(key string) int {
	i, _ := strconv.Atoi(key) // Run wrote a valid number
	return i
}

// Run replays jobs until all that can run have finished, and returns their outcomes in the same order. It returns early
// only if ctx is canceled.
func Run(ctx context.Context, setup Setup, jobs []Job) ([]Outcome, error) {
	r := &replay{
		Setup: setup, jobs: jobs, queue: schedule.New(), outcomes: make([]Outcome, len(jobs)), states: make([]jobState, len(jobs)),
		allocs: make(map[int]*schedule.Allocation),
	}
	r.queue.SetNodes(setup.Nodes)
	r.queue.Configure(setup.Settings)
	arrivals := make([]int, len(jobs))
	for i := range arrivals {
		arrivals[i] = i
	}
	slices.SortStableFunc(arrivals, func(a, b int) int { return cmp.Compare(jobs[a].Submitted, jobs[b].Submitted) })
	for number, i := range arrivals {
		r.states[i] = jobState{number: uint64(number), remaining: jobs[i].RunTime}
		if jobs[i].Limit > 0 {
			r.states[i].remaining = min(jobs[i].RunTime, jobs[i].Limit)
		}
		r.events = append(r.events, event{at: jobs[i].Submitted, job: i}) // a sorted slice is a valid heap
	}
	for wakeAt := time.Duration(-1); len(r.events) > 0; wakeAt = r.schedule() {
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("replay: %w", err)
		}
		r.now = r.events[0].at
		if wakeAt >= 0 {
			r.now = min(r.now, wakeAt)
		}
		for len(r.events) > 0 && r.events[0].at == r.now {
			r.handle(heap.Pop(&r.events).(event))
		}
	}
	return r.outcomes, nil
}

type replay struct {
	Setup
	jobs     []Job
	queue    *schedule.Queue
	now      time.Duration
	events   eventHeap
	states   []jobState
	outcomes []Outcome
	allocs   map[int]*schedule.Allocation
}

// jobState is the progress of a job.
type jobState struct {
	number uint64
	// since is when the job was queued or began to work.
	since time.Duration
	// remaining is the remaining work and worked is the completed work, as of since.
	remaining, worked time.Duration
	// generation counts the job's starts and preemptions. Events of earlier generations are ignored.
	generation int
}

// event is the submission of a job, or the release of its resources.
type event struct {
	at              time.Duration
	job, generation int
}

type eventHeap []event

func (e eventHeap) Len() int           { return len(e) }
func (e eventHeap) Less(i, j int) bool { return e[i].at < e[j].at }
func (e eventHeap) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }
func (e *eventHeap) Push(x any)        { *e = append(*e, x.(event)) }

func (e *eventHeap) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

func (r *replay) handle(e event) {
	if e.generation != r.states[e.job].generation {
		return
	}
	alloc := r.allocs[e.job]
	delete(r.allocs, e.job)
	if alloc == nil || alloc.Preemptibility == schedule.Leaving {
		r.enqueue(e.job)
		return
	}
	r.outcomes[e.job].Done, r.outcomes[e.job].Ended = true, r.now
	r.queue.Put(alloc.Key, nil, nil)
}

func (r *replay) enqueue(i int) {
	job, state, key := &r.jobs[i], &r.states[i], strconv.Itoa(i)
	state.since = r.now
	gang := schedule.Gang{
		Key: key, Name: "job " + key, Team: job.Team, User: job.User, Priority: job.Priority, Arrival: schedule.Arrival{Run: state.number},
		Since: epoch.Add(r.now), PerNode: job.PerNode, WholeNodes: job.WholeNodes, Preemptible: job.Preemptible,
	}
	if job.Limit > 0 {
		gang.TimeLimit = job.Limit - state.worked + r.restartOf(i)
	}
	for g, group := range job.Groups {
		for range group.Count {
			gang.Tasks = append(gang.Tasks, schedule.Task{TaskID: strconv.Itoa(g), Role: group.Role, Resources: group.Each})
		}
	}
	r.queue.Put(key, []schedule.Gang{gang}, nil)
}

func (r *replay) restartOf(i int) time.Duration {
	if r.outcomes[i].Preemptions == 0 {
		return 0
	}
	return r.Restart
}

// schedule applies plans until one changes nothing. It returns the time at which to run the next pass, or a negative
// value if none is needed.
func (r *replay) schedule() (wakeAt time.Duration) {
	for {
		plan := r.queue.Pass(epoch.Add(r.now), schedule.Full)
		if r.Watch != nil {
			r.Watch(r.now, plan, r.allocs)
		}
		placements := plan.Placements
		for _, gang := range plan.Started {
			r.start(gang, placements[:len(gang.Tasks)])
			placements = placements[len(gang.Tasks):]
		}
		for _, p := range plan.Preemptions {
			r.preempt(*p.Victim)
		}
		switch {
		case len(plan.Started)+len(plan.Preemptions) > 0:
		case plan.WakeAt.IsZero():
			return -1
		default:
			return plan.WakeAt.Sub(epoch)
		}
	}
}

func (r *replay) start(gang *schedule.Gang, placements []*weirv1.Placement) {
	i, now := Index(gang.Key), epoch.Add(r.now)
	alloc := schedule.Allocation{
		Key: gang.Key, Name: gang.Name, Team: gang.Team, User: gang.User, Priority: gang.Priority, Started: now, Saved: now,
	}
	if gang.Preemptible {
		alloc.Preemptibility = schedule.UntilPreempted
	}
	if gang.TimeLimit > 0 {
		alloc.Ends = now.Add(gang.TimeLimit)
	}
	nodeIndex := make(map[string]int) // index in Held, by node
	for _, p := range placements {
		if _, known := nodeIndex[p.Node]; !known {
			nodeIndex[p.Node], alloc.Held = len(alloc.Held), append(alloc.Held, schedule.NodeUsage{Node: p.Node})
		}
		alloc.AddMarks(p.BackfilledFor, p.Overdue, p.Guaranteed)
		held := &alloc.Held[nodeIndex[p.Node]].Resources
		*held = held.Plus(r.jobs[i].Groups[Index(p.TaskId)].Each).Plus(schedule.FromProto(p.Rest))
	}
	state, outcome := &r.states[i], &r.outcomes[i]
	outcome.Waited += r.now - state.since
	if outcome.Preemptions == 0 {
		outcome.Started = r.now
	}
	state.since = r.now + r.restartOf(i)
	r.allocate(i, alloc, state.since+state.remaining)
}

func (r *replay) preempt(alloc schedule.Allocation) {
	i := Index(alloc.Key)
	state, done := &r.states[i], max(r.now-r.states[i].since, 0)
	state.remaining = state.remaining - done
	state.worked = state.worked + done
	r.outcomes[i].Preemptions++
	alloc.Preemptibility = schedule.Leaving
	r.allocate(i, alloc, r.now+r.Handover)
}

// allocate gives job i an allocation until the given time.
func (r *replay) allocate(i int, alloc schedule.Allocation, until time.Duration) {
	allocs := []schedule.Allocation{alloc}
	r.allocs[i] = &allocs[0]
	r.queue.Put(alloc.Key, nil, allocs)
	r.states[i].generation++
	heap.Push(&r.events, event{until, i, r.states[i].generation})
}
