package gangplan

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/state/proc"
	"github.com/weir-ml/weir/internal/state/taskid"
	"github.com/weir-ml/weir/internal/state/topology"
)

// Crowding describes a training job with too many servers on one node to keep its copies apart.
type Crowding struct {
	Step string
	// Surplus lists the slots that should move, and FullNodes lists the nodes that must not receive them.
	Surplus   []schedule.Task
	FullNodes []string
}

// CrowdingsOf returns the training jobs of a run whose servers are crowded, or else whose slow workers should move.
func CrowdingsOf(run *weirv1.Run) (all []Crowding) {
	for _, step := range run.Steps {
		if c := crowdingOf(step); len(c.Surplus) > 0 {
			all = append(all, c)
		} else if c := movingStragglers(step); len(c.Surplus) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// crowdingOf finds the servers that should move. With n copies per partition, a node may host 1/n of the servers,
// rounded up. With more, the few servers elsewhere would have to hold a copy of every partition. No move takes a node
// below that share, so the moves terminate.
func crowdingOf(step *weirv1.Step) Crowding {
	c := Crowding{Step: step.Name}
	if len(step.Assignment.GetCopies()) == 0 || !isSteady(step) {
		return c
	}
	servers := SlotHolders(step, weirv1.Role_ROLE_PS)
	config, err := topology.Of(step)
	if err != nil || config.Copies == 1 {
		return c
	}
	copies := max(int(config.Copies), 2)
	maxPerNode := (len(servers) + copies - 1) / copies
	onNode := make(map[string]int)
	for _, task := range servers {
		id, err := taskid.Parse(task.Id)
		if onNode[task.Node]++; onNode[task.Node] == maxPerNode {
			c.FullNodes = append(c.FullNodes, task.Node)
		} else if onNode[task.Node] > maxPerNode && err == nil {
			id.Incarnation++
			c.Surplus = append(c.Surplus, slotOf(id, proc.GroupOf(step, task.Role).GetResources()))
		}
	}
	return c
}

// isSteady reports whether a training job is running with all its processes, and no process or copy is joining or
// leaving.
func isSteady(step *weirv1.Step) bool {
	isLeavingServer := func(t *weirv1.Task) bool {
		return t.Role == weirv1.Role_ROLE_PS && proc.IsLive(t) && proc.IsDeparting(step, t)
	}
	isJoining := func(c *weirv1.Copies) bool { return c.Joining != nil }
	isWhole := step.State == weirv1.StepState_STEP_STATE_RUNNING && step.Yield == nil && topology.AllMembersLive(step) && topology.RosterOf(step).Complete
	return isWhole && !slices.ContainsFunc(step.Tasks, isLeavingServer) && !slices.ContainsFunc(step.Assignment.Copies, isJoining)
}

// movingStragglers returns the workers of a steady job that should leave their nodes.
func movingStragglers(step *weirv1.Step) Crowding {
	c := Crowding{Step: step.Name}
	for _, task := range step.Tasks {
		if id, err := taskid.Parse(task.Id); err == nil && task.Straggler.GetMoves() && proc.IsLive(task) && !proc.IsDeparting(step, task) && isSteady(step) {
			id.Incarnation++
			c.Surplus = append(c.Surplus, slotOf(id, task.Resources))
			c.FullNodes = append(c.FullNodes, task.Node)
		}
	}
	return c
}
