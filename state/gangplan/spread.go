package gangplan

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
)

// Crowding describes a training job with too many servers on one node, or in one zone, to keep its copies apart.
type Crowding struct {
	Step string
	// Surplus lists the slots that should move, and FullNodes lists the nodes that must not receive them.
	Surplus   []schedule.Task
	FullNodes []string
	// OpenZones selects the nodes outside the full zones. It is set only if the servers crowd a zone.
	OpenZones []*weirv1.Where
}

// CrowdingsOf returns the training jobs of a run whose servers are crowded, or else whose slow workers should move.
func CrowdingsOf(run *weirv1.Run) (all []Crowding) {
	for _, step := range run.Steps {
		byZone, byNode := crowdingsOf(step)
		if len(byZone.Surplus) > 0 {
			all = append(all, byZone)
		}
		if len(byNode.Surplus) > 0 {
			all = append(all, byNode)
		} else if c := movingStragglers(step); len(c.Surplus) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// crowdingsOf finds the servers that should move. With n copies per partition, a node may host 1/n of the servers,
// rounded up. If it hosted more, the few servers on other nodes would have to hold a copy of every partition. No move
// takes a node below that share, so the moves terminate. The same rule applies to zones if the servers are spread over a
// label. A move between zones never crowds a node.
func crowdingsOf(step *weirv1.Step) (byZone, byNode Crowding) {
	byZone.Step, byNode.Step = step.Name, step.Name
	if len(step.Assignment.GetCopies()) == 0 || !isSteady(step) {
		return byZone, byNode
	}
	servers := SlotHolders(step, weirv1.Role_ROLE_PS)
	config, err := topology.Of(step)
	if err != nil || config.Copies == 1 {
		return byZone, byNode
	}
	copies := max(int(config.Copies), 2)
	limit := (len(servers) + copies - 1) / copies
	group := proc.GroupOf(step, weirv1.Role_ROLE_PS)
	overflow := func(domainOf func(*weirv1.Task) string) (surplus []schedule.Task, full []string) {
		counts := make(map[string]int)
		for _, task := range servers {
			id, err := taskid.Parse(task.Id)
			domain := domainOf(task)
			counts[domain]++
			if counts[domain] == limit {
				full = append(full, domain)
			} else if counts[domain] > limit && err == nil {
				id.Incarnation++
				surplus = append(surplus, slotOf(id, group.GetResources()))
			}
		}
		return surplus, full
	}
	byNode.Surplus, byNode.FullNodes = overflow((*weirv1.Task).GetNode)
	if group.GetSpread() != "" {
		surplus, full := overflow((*weirv1.Task).GetZone)
		byZone.Surplus, byZone.FullNodes, byZone.OpenZones = surplus, byNode.FullNodes, schedule.NotInZones(group.Spread, full)
	}
	return byZone, byNode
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
