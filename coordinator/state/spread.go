package state

import (
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
)

// While a node is drained or disconnected, the servers of a training job crowd onto the other nodes, and copies of a
// partition can end up on the same node. When capacity is idle elsewhere, some servers move there as they would from a
// drained node: each keeps running until its replacement has its partitions.

const (
	// settleTime is how long a node must have been connected before servers are spread to it.
	settleTime = 10 * time.Second
	// spreadSuffix is appended to a step's key to name the gangs that replace its crowded servers.
	spreadSuffix = "/spread"
)

// crowding describes a training job with too many servers on one node to keep its copies apart.
type crowding struct {
	step string
	// surplus lists the slots that should move, and fullNodes lists the nodes that must not receive them.
	surplus   []schedule.Task
	fullNodes []string
}

// crowdingsOf returns the training jobs of a run whose servers are crowded, or else whose slow workers should move.
func crowdingsOf(run *weirv1.Run) (all []crowding) {
	for _, step := range run.Steps {
		if c := crowdingOf(step); len(c.surplus) > 0 {
			all = append(all, c)
		} else if c := movingStragglers(step); len(c.surplus) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// crowdingOf finds the servers that should move. With n copies per partition, a node may host 1/n of the servers,
// rounded up. With more, the few servers elsewhere would have to hold a copy of every partition. No move takes a node
// below that share, so the moves terminate.
func crowdingOf(step *weirv1.Step) crowding {
	c := crowding{step: step.Name}
	if len(step.Assignment.GetCopies()) == 0 || !isSteady(step) {
		return c
	}
	servers := slotHolders(step, weirv1.Role_ROLE_PS)
	config, err := topologyOf(step)
	if err != nil || config.Copies == 1 {
		return c
	}
	copies := max(int(config.Copies), 2)
	maxPerNode := (len(servers) + copies - 1) / copies
	onNode := make(map[string]int)
	for _, task := range servers {
		id, err := ParseTaskID(task.Id)
		if onNode[task.Node]++; onNode[task.Node] == maxPerNode {
			c.fullNodes = append(c.fullNodes, task.Node)
		} else if onNode[task.Node] > maxPerNode && err == nil {
			id.Incarnation++
			c.surplus = append(c.surplus, schedule.Task{TaskID: id.String(), Role: task.Role, Resources: schedule.FromProto(groupOf(step, task.Role).GetResources())})
		}
	}
	return c
}

// isSteady reports whether a training job is running with all its processes, and no process or copy is joining or
// leaving.
func isSteady(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_RUNNING && step.Yield == nil && allMembersLive(step) && rosterOf(step).complete &&
		!slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Role == weirv1.Role_ROLE_PS && isLive(t) && isDeparting(step, t) }) &&
		!slices.ContainsFunc(step.Assignment.Copies, func(c *weirv1.Copies) bool { return c.Joining != nil })
}

// crowdedRuns returns the runs with crowded servers, by number.
func (m *Machine) crowdedRuns() []*owner {
	runs, _ := sortOwners(maps.Keys(m.currentIndex().crowded))
	return runs
}

// spreadGangs returns a gang for each server of a run that should move. The gangs are spares, so they use only idle
// capacity and get no reservation. It calls recheckAt with each time at which the result may change.
func (m *Machine) spreadGangs(o *owner, now time.Time, recheckAt func(at time.Time)) (gangs []schedule.Gang) {
	for _, c := range o.crowdings {
		step := findStep(o.run, c.step)
		if slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return isLive(t) && isEvacuating(m.node(t.Node)) }) {
			continue // Evacuations come first.
		}
		if slices.ContainsFunc(c.fullNodes, func(node string) bool { return m.node(node).GetEngine() != "" }) {
			continue // An engine node represents many machines.
		}
		excluded, open := slices.Clone(c.fullNodes), false
		for _, node := range m.state.Nodes {
			if isEvacuating(node) || slices.Contains(c.fullNodes, node.Name) {
				continue
			}
			switch settledAt := node.ConnectedAt.AsTime().Add(settleTime); {
			case node.Engine != "": // Its capacity may only be a position in the engine's queue.
				excluded = append(excluded, node.Name)
			case settledAt.After(now):
				excluded = append(excluded, node.Name)
				recheckAt(settledAt)
			default:
				open = true
			}
		}
		if !open {
			continue
		}
		demands := make([]demand, len(c.surplus))
		for i := range c.surplus {
			demands[i] = demand{schedule.Spare, c.surplus[i : i+1]}
		}
		for _, gang := range gangsFor(o.run, step, o.run.Id+"/"+step.Name+spreadSuffix, demands) {
			gang.Where = append(slices.Clip(gang.Where), schedule.NotOn(excluded))
			gangs = append(gangs, gang)
		}
	}
	return gangs
}
