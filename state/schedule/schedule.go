// Package schedule decides which waiting gangs start on which nodes, and which running gangs are preempted. A gang is a
// set of processes that must start together. The package reads no clock and starts no goroutine: the caller serializes
// calls and passes in the time, so the leader and the simulator run the same code.
//
// Start with Queue, which tracks nodes, waiting gangs and running allocations. Queue.Pass returns a Plan. A plan is
// only a proposal: the state machine validates it again, and the result reaches the queue through Put like any other
// change.
//
// A pass considers the gangs in order (order.go). A gang that is within its owner's limits (limits.go) starts if it
// fits (fit.go). Otherwise it may preempt others (preempt.go), and the first such gang gets a reservation (reserve.go).
// Later gangs backfill where they cannot delay it. DESIGN.md lists the invariants QU1 to QU10.
package schedule

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

// Node is a machine that can run processes.
type Node struct {
	Name string
	// Capacity is the machine's total, and Free is the part that no task uses. A Queue ignores Free and derives it from
	// the allocations.
	Capacity, Free Resources
	// Numerics is the node's numerics class.
	Numerics string
	// Edition is the newest edition that the node supports.
	Edition edition.Edition
	// Record is the node's record in the replicated state, which has its labels. It must not be modified.
	Record *weirv1.Node
}

// Task is a process that needs a node.
type Task struct {
	TaskID    string
	Role      weirv1.Role
	Resources Resources
	// Where is a node selector in addition to the gang's, and Spread is the node label over whose values the tasks are
	// spread. Both are equal for a gang's tasks of one role.
	Where  []*weirv1.Where
	Spread string
}

// Kind is the purpose of a gang within its step.
type Kind int

// The kinds of gangs.
const (
	// Start is the minimal gang of a step that is not running yet.
	Start Kind = iota
	// Repair is a missing process of a training job that is still making progress.
	Repair
	// Stalled is the minimum that a step needs to continue, while it holds resources but cannot make progress.
	Stalled
	// Spare is a worker above a training job's minimum, or a parameter server that would be safer on another node. It
	// gets only capacity that no other gang can use.
	Spare
)

// Gang is a set of processes that are placed together or not at all.
type Gang struct {
	// Key identifies the gang: "<run>/<step>", with a suffix if the step has several gangs, or
	// "deployment/<name>/<index>".
	Key string
	// Name is the display name, such as "run 7 train" or "deployment digits".
	Name  string
	Kind  Kind
	Tasks []Task
	// Optional lists further tasks of an elastic command. As many of them as fit start together with Tasks.
	Optional []Task
	// Saved is the time of an elastic command's newest checkpoint. It is set only for a Spare gang that tests whether the
	// command could grow; such a gang is never placed.
	Saved time.Time
	// Moves is set if the tasks replace processes on nodes that are disconnected, drained or shared with their peers.
	// Such a gang does not count against limits and quotas.
	Moves bool
	// SpreadGroup names the gangs that share this gang's work, such as the replicas of a deployment. Parameter servers
	// and replicas of one group are spread across nodes. It defaults to Work().
	SpreadGroup string
	// Peers lists the processes of the spread group that are already placed.
	Peers []Location
	// Homes lists the nodes of a running training job. An additional worker goes to the listed node with the fewest
	// workers. It goes elsewhere only once every listed node has Share workers. If Share is 0, workers are bin-packed.
	Homes []string
	Share int
	// Near lists nodes that probably have the gang's data. Workers prefer them.
	Near []string
	// Avoid lists nodes to use only as a last resort, worst first.
	Avoid []string
	// Numerics is the required numerics class, or empty for any.
	Numerics string
	// Edition is the edition that the nodes must support.
	Edition edition.Edition
	// Where is the node selector.
	Where []*weirv1.Where
	// Note is appended to the wait reason.
	Note string
	// PerNode limits the gang's processes per node; 0 means no limit. WholeNodes requests nodes that no other run
	// shares.
	PerNode    int
	WholeNodes bool

	// Team and User own the gang. Its wait reasons do not name other teams' work.
	Team, User string
	Priority   weirv1.Priority
	// Arrival orders the gangs of one user and priority.
	Arrival Arrival
	// Since is when the gang began to wait. It does not start before NotBefore.
	Since, NotBefore time.Time
	// TimeLimit is the longest time that the gang can hold its resources, or 0 if there is no limit.
	TimeLimit time.Duration
	// Preemptible is set if the gang may be stopped and requeued.
	Preemptible bool
	// Grace is the time that the gang may take to stop when preempted, if its step specifies one.
	Grace time.Duration
}

// Arrival is the effective submission time of a gang. The run number and the step index break ties.
type Arrival struct {
	UnixNano int64
	Run      uint64
	Step     int
}

func (a Arrival) compare(b Arrival) int {
	if a.UnixNano != b.UnixNano {
		return cmp.Compare(a.UnixNano, b.UnixNano)
	}
	return cmp.Or(cmp.Compare(a.Run, b.Run), cmp.Compare(a.Step, b.Step))
}

// Work returns the key of the step, deployment or pool that the gang belongs to: the first two segments of Key.
func (g *Gang) Work() string {
	first, rest, _ := strings.Cut(g.Key, "/")
	second, _, _ := strings.Cut(rest, "/")
	return g.Key[:min(len(first)+1+len(second), len(g.Key))]
}

// Mark returns an opaque hash of Work. Other teams' records use it to refer to the gang without revealing its name.
func (g *Gang) Mark() string {
	sum := sha256.Sum256([]byte(g.Work()))
	return hex.EncodeToString(sum[:8])
}

func (g *Gang) spreadGroup() string { return cmp.Or(g.SpreadGroup, g.Work()) }

func (g *Gang) isServing() bool { return len(g.Tasks) > 0 && g.Tasks[0].Role == weirv1.Role_ROLE_SERVE }

// Needs returns the total resources of the gang's tasks.
func (g *Gang) Needs() (sum Resources) {
	for _, task := range g.Tasks {
		sum = sum.Plus(task.Resources)
	}
	return sum
}

// Location is the role and node of a placed process.
type Location struct {
	Role weirv1.Role
	Node string
}

// Allocation is a set of running processes that release their resources together.
type Allocation struct {
	// Key is "<run>/<step>" for the main gang of a step, and any unique string otherwise.
	Key string
	// Name is the display name, as in Gang. TaskID identifies one of the processes.
	Name, TaskID string
	// Team is empty for processes that all teams share.
	Team, User     string
	Priority       weirv1.Priority
	Preemptibility Preemptibility
	// Held has one element per node.
	Held []NodeUsage
	// Started is when the allocation was placed. A preemption would lose the work since Saved.
	Started, Saved time.Time
	// Worked is the run time before the last preemption.
	Worked time.Duration
	// Ends is the latest time at which the resources are released, or zero if there is no time limit.
	Ends time.Time
	// BackfilledFor, Overdue and Guaranteed are the union of these marks over the placements of its processes (QU4).
	BackfilledFor       []string
	Overdue, Guaranteed bool
}

// AddMarks merges in the marks from the placement of one of the allocation's processes.
func (al *Allocation) AddMarks(backfilledFor []string, overdue, guaranteed bool) {
	for _, work := range backfilledFor {
		if !slices.Contains(al.BackfilledFor, work) {
			al.BackfilledFor = append(al.BackfilledFor, work)
		}
	}
	al.Overdue = al.Overdue || overdue
	al.Guaranteed = al.Guaranteed || guaranteed
}

// NodeUsage is the resources that an allocation holds on one node.
type NodeUsage struct {
	Node      string
	Resources Resources
}

// Preemptibility specifies when an allocation releases its resources.
type Preemptibility int

// The levels of preemptibility.
const (
	// UntilEnd allocations are never preempted.
	UntilEnd Preemptibility = iota
	// UntilPreempted allocations yield to gangs with a stronger claim.
	UntilPreempted
	// UntilNeeded allocations are spare workers, which yield to any gang that can use their resources.
	UntilNeeded
	// Leaving allocations have been ordered to stop.
	Leaving
	// Permanent allocations serve models. They are not charged to any team or user.
	Permanent
)

// PlaceOnFree places gangs on the nodes' free resources, treating all running processes as permanent. It never
// preempts.
func PlaceOnFree(nodes []Node, gangs []Gang) *Plan {
	q := New()
	q.SetNodes(nodes)
	rest := Allocation{Name: "other work", Preemptibility: Permanent}
	for _, node := range nodes {
		rest.Held = append(rest.Held, NodeUsage{node.Name, node.Capacity.Minus(node.Free)})
	}
	gangs = slices.Clone(gangs)
	for i := range gangs {
		gangs[i].Arrival, gangs[i].NotBefore = Arrival{Step: i}, time.Time{}
	}
	q.Put("", gangs, []Allocation{rest})
	return q.Pass(time.Time{}, Full)
}

// CheckFeasible returns an error that explains why the gang would not fit even on idle nodes, or nil if it would.
func CheckFeasible(nodes []Node, gang Gang) error {
	f := newCluster(nodes)
	s := newShape(&gang, newClass(&gang, f))
	if len(s.class.nodes) == 0 {
		return errors.New(f.explainNoNode(&gang))
	}
	if bindings, _ := f.fit(s, s.class.nodes, f.freeOn, preference{}); bindings == nil {
		return fmt.Errorf("%s, even on an idle cluster", f.explain(s, s.class.nodes, &gang, gang.Team))
	}
	return nil
}
