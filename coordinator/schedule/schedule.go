// Package schedule decides on which node a process runs. Plan is a pure function: it takes what is free and what waits,
// and returns placements, and a reason for everything that has to wait. Its plans are proposals: the state machine checks
// them again when they are committed.
package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

// Node is a machine that can take processes.
type Node struct {
	Name string
	// Capacity is what the machine offers, Free what nobody uses.
	Capacity, Free Resources
	// Numerics is the class of arithmetic that it provides.
	Numerics string
	// Edition is the newest one that it knows.
	Edition edition.Edition
	// Record is the node as the state has it, for its labels. Nobody changes it.
	Record *weirv1.Node
	// Holders have what is not free. They matter for reasons alone.
	Holders []Holder
}

// Holder is a step of a run, or a deployment, with processes on a node.
type Holder struct {
	// Name is for people: "run 7 train" or "deployment digits".
	Name string
	// Team to which it belongs; empty for processes that all share.
	Team string
	Held Resources
}

// Place is a process that waits for a node.
type Place struct {
	TaskID    string
	Role      weirv1.Role
	Resources Resources
}

// Gang is a set of processes that are placed together or not at all.
type Gang struct {
	// Key names the gang in reasons: "<run>/<step>" or "deployment/<name>/<index>".
	Key    string
	Places []Place
	// Kin names those who share the work of the gang, such as the replicas of one deployment: servers and replicas keep apart from their
	// kin. By default the gang has none but itself.
	Kin string
	// Seated are processes of its kin that have their nodes already.
	Seated []Seat
	// Numerics is the class that its nodes must provide; empty for any.
	Numerics string
	// Edition is the one that its nodes must know.
	Edition edition.Edition
	// Where has the labels that its nodes must have.
	Where []*weirv1.Where
	// Team to which it belongs. Its reasons name nobody of another one.
	Team string
	// Kind says how much its step needs it.
	Kind Kind
}

// Kind says what a gang is to its step.
type Kind uint8

const (
	// Start is a gang that has nothing yet, with its least size.
	Start Kind = iota
	// Repair is a missing process of a training that goes on meanwhile.
	Repair
	// Stalled is what a gang needs at the least to go on, while it holds room and cannot.
	Stalled
	// Spare is a worker beyond the least number of a training.
	Spare
)

// Seat is a node that has a process of this role.
type Seat struct {
	Role weirv1.Role
	Node string
}

// Plan is what can be placed now.
type Plan struct {
	Placements []*weirv1.Placement
	// Reasons says by gang why it waits.
	Reasons map[string]string
}

// Make places gangs in the order given; one that does not fit lets later ones pass. Servers and serving replicas are
// spread over the nodes, whenever they come, so that the loss of one machine takes few of them; other processes fill the fullest node that has
// room, which leaves large gaps for large gangs. The processes of a command share as few nodes as possible. Nodes with devices are left to those
// who need some, as long as there are others.
//
// The search is greedy, largest process first: it may miss a fit that needs a process moved.
func Make(nodes []Node, gangs []Gang) Plan {
	plan := Plan{Reasons: make(map[string]string)}
	crowds := make(map[string]map[Seat]int) // by kin
	refused := make(map[demand]string)      // reasons for single processes, as long as nothing else is placed
	for _, gang := range gangs {
		wanted, single := demandOf(gang)
		if reason := refused[wanted]; single && reason != "" { // a queue has thousands that want the same
			plan.Reasons[gang.Key] = reason
			continue
		}
		kin := cmp.Or(gang.Kin, gang.Key)
		if crowds[kin] == nil {
			crowds[kin] = count(gang.Seated)
		}
		taken := maps.Clone(crowds[kin])
		placements, after, reason := placeGang(nodes, gang, taken)
		if reason != "" {
			plan.Reasons[gang.Key] = reason
			if single {
				refused[wanted] = reason
			}
			continue
		}
		clear(refused)
		plan.Placements = append(plan.Placements, placements...)
		nodes, crowds[kin] = after, taken
	}
	return plan
}

// demand is what decides whether a single process finds a node, and why not.
type demand struct {
	resources Resources
	numerics  string
	edition   edition.Edition
	where     string
	serves    bool
}

func demandOf(gang Gang) (d demand, single bool) {
	if len(gang.Places) != 1 {
		return demand{}, false
	}
	return demand{gang.Places[0].Resources, gang.Numerics, gang.Edition, DescribeWhere(gang.Where), gang.Places[0].Role == weirv1.Role_ROLE_SERVE}, true
}

func count(seats []Seat) map[Seat]int {
	taken := make(map[Seat]int)
	for _, seat := range seats {
		taken[seat]++
	}
	return taken
}

// Possible returns nil if the gang fits the nodes when nothing else runs on them, else the reason why it never will.
func Possible(nodes []Node, gang Gang) error {
	empty := slices.Clone(nodes)
	for i := range empty {
		empty[i].Free = empty[i].Capacity
	}
	if _, _, reason := placeGang(empty, gang, count(nil)); reason != "" {
		return fmt.Errorf("%s, with nothing else running", reason)
	}
	return nil
}

// placeGang returns the placements of a whole gang and the nodes as they are then, or the reason why it does not fit.
// taken counts the processes of its kin, and then those of the gang too.
func placeGang(nodes []Node, gang Gang, taken map[Seat]int) (placements []*weirv1.Placement, after []Node, reason string) {
	after = slices.Clone(nodes)
	places := slices.Clone(gang.Places)
	slices.SortStableFunc(places, func(a, b Place) int {
		return cmp.Or(cmp.Compare(len(b.Resources.Devices), len(a.Resources.Devices)), // those without devices last
			cmp.Compare(b.Resources.MemoryBytes, a.Resources.MemoryBytes), cmp.Compare(b.Resources.CPUMillis, a.Resources.CPUMillis))
	})
	best := -1
	for i, place := range places {
		if best < 0 || !together(place.Role) || !after[best].holds(place.Resources) {
			best = choose(after, gang, places[i:], taken)
		}
		if best < 0 {
			return nil, nil, explain(after, gang, place, i)
		}
		after[best].Free = after[best].Free.Minus(place.Resources)
		taken[Seat{place.Role, after[best].Name}]++
		placements = append(placements, &weirv1.Placement{TaskId: place.TaskID, Node: after[best].Name})
	}
	return placements, after, ""
}

// choose returns the node for the first of these places, -1 if there is none.
func choose(nodes []Node, gang Gang, places []Place, taken map[Seat]int) int {
	place := places[0]
	// rank has what matters about a node, the lowest first.
	rank := func(n int) (r [3]int64) {
		if spreads(place.Role) {
			r[0] = int64(taken[Seat{place.Role, nodes[n].Name}])
		}
		if place.Role == weirv1.Role_ROLE_SERVE && nodes[n].Record.GetEngine() != "" {
			r[0] += lentFor // others answer for as long as they are asked
		}
		if place.Resources.Devices == "" && nodes[n].Capacity.Devices != "" {
			r[1] = 1 // its cores feed its devices
		}
		if together(place.Role) && len(places) > 1 {
			r[2] = -int64(room(nodes[n].Free, places))
		}
		return r
	}
	best, bestRank := -1, [3]int64{}
	for n := range nodes {
		if !provides(nodes[n], gang) || !nodes[n].holds(place.Resources) {
			continue
		}
		r := rank(n)
		if best < 0 || cmp.Or(slices.Compare(r[:], bestRank[:]), compareFree(nodes[n], nodes[best])) < 0 {
			best, bestRank = n, r
		}
	}
	return best
}

// lentFor is how many replicas share a node before one goes to the machines of an engine, which gives them out for a time.
const lentFor = 1000

// holds reports whether there is room for a process: on one machine, where the node stands for many.
func (n Node) holds(r Resources) bool {
	return n.Free.Hold(r) && (n.Record.GetLargest() == nil || FromProto(n.Record.Largest).Hold(r))
}

// largest returns the CPU and memory that one process could get now.
func (n Node) largest() (cpu, memory int64) {
	cpu, memory = n.Free.CPUMillis, n.Free.MemoryBytes
	if n.Record.GetLargest() != nil {
		most := FromProto(n.Record.Largest)
		cpu, memory = min(cpu, most.CPUMillis), min(memory, most.MemoryBytes)
	}
	return cpu, memory
}

// room returns how many of the places fit one after the other.
func room(free Resources, places []Place) int {
	for i, place := range places {
		if !free.Hold(place.Resources) {
			return i
		}
		free = free.Minus(place.Resources)
	}
	return len(places)
}

func provides(n Node, gang Gang) bool {
	return n.isFor(gang) && Meets(n.Record, gang.Where) && (gang.Numerics == "" || n.Numerics == "" || n.Numerics == gang.Numerics) && n.Edition.Has(gang.Edition)
}

// together reports whether processes of a gang talk to each other all the time, so that they should share as few nodes as possible, with ranks
// in a row on each.
func together(role weirv1.Role) bool { return role == weirv1.Role_ROLE_COMMAND }

func spreads(role weirv1.Role) bool {
	return role == weirv1.Role_ROLE_PS || role == weirv1.Role_ROLE_SERVE
}
