package state

import (
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
)

// The servers of a training crowd together while a node is drained or away, and then the copies of a partition share a node. When there is idle room
// elsewhere, some servers move there as they would from a drained node: each stays until its successor has its partitions.

const (
	// settleTime is how long a node has to be connected before servers move to it that could stay where they are.
	settleTime = 10 * time.Second
	// spreadSuffix follows the key of a step in those of gangs that take the places of crowded servers.
	spreadSuffix = "/spread"
)

// crowding is a training with more servers on some node than its copies allow.
type crowding struct {
	step string
	// surplus are the places that would move. full are the nodes that must get none of them.
	surplus []schedule.Place
	full    []string
}

// crowdingsOf returns the trainings of a run whose servers are crowded.
func crowdingsOf(run *weirv1.Run) (all []crowding) {
	for _, step := range run.Steps {
		if c := crowdingOf(step); len(c.surplus) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// crowdingOf finds the servers that should move. A node may have one n-th of them where partitions have n copies. With more, the servers elsewhere
// would hold a copy of everything, and be too few for that. No node is left with less, so moves come to an end.
func crowdingOf(step *weirv1.Step) crowding {
	c := crowding{step: step.Name}
	if len(step.Assignment.GetCopies()) == 0 || !isSettled(step) {
		return c
	}
	servers := holders(step, weirv1.Role_ROLE_PS)
	config, err := parts(step)
	if err != nil || config.Copies == 1 {
		return c
	}
	copies := max(int(config.Copies), 2)
	most := (len(servers) + copies - 1) / copies
	onNode := make(map[string]int)
	for _, task := range servers {
		id, err := ParseTaskID(task.Id)
		if onNode[task.Node]++; onNode[task.Node] == most {
			c.full = append(c.full, task.Node)
		} else if onNode[task.Node] > most && err == nil {
			id.Incarnation++
			c.surplus = append(c.surplus, schedule.Place{TaskID: id.String(), Role: task.Role, Resources: schedule.FromProto(groupOf(step, task.Role).GetResources())})
		}
	}
	return c
}

// isSettled reports whether a training goes on with all its processes, and no process or copy comes or goes.
func isSettled(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_RUNNING && step.Yield == nil && goesOn(step) && crewOf(step).whole &&
		!slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Role == weirv1.Role_ROLE_PS && live(t) && isGoing(step, t) }) &&
		!slices.ContainsFunc(step.Assignment.Copies, func(c *weirv1.Copies) bool { return c.Joining != nil })
}

// crowded returns the runs with crowded servers, by number.
func (m *Machine) crowded() []*owner {
	runs, _ := sorted(maps.Keys(m.fresh().crowded))
	return runs
}

// spreading returns a gang for each server of a run that should move. They are spare: they take no room that other work could use, and wait for
// none. look takes the times at which it is worth another look.
func (m *Machine) spreading(o *owner, now time.Time, look func(at time.Time)) (gangs []schedule.Gang) {
	for _, c := range o.crowdings {
		step := findStep(o.run, c.step)
		if slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return live(t) && isLeaving(m.node(t.Node)) }) {
			continue // Those that have to move go first.
		}
		if slices.ContainsFunc(c.full, func(node string) bool { return m.node(node).GetEngine() != "" }) {
			continue // Such a node stands for many machines.
		}
		barred, open := slices.Clone(c.full), false
		for _, node := range m.state.Nodes {
			if isLeaving(node) || slices.Contains(c.full, node.Name) {
				continue
			}
			switch settled := node.ConnectedAt.AsTime().Add(settleTime); {
			case node.Engine != "": // Its room may be a place in a queue.
				barred = append(barred, node.Name)
			case settled.After(now):
				barred = append(barred, node.Name)
				look(settled)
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
			gang.Where = append(slices.Clip(gang.Where), schedule.NotOn(barred))
			gangs = append(gangs, gang)
		}
	}
	return gangs
}
