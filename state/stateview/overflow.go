package stateview

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/schedule"
)

// OverflowCapacity describes the memory, in bytes, that the process of the overflow pool has and can get.
type OverflowCapacity struct {
	// Memory is its reservation, or 0 if the pool is empty.
	Memory uint64
	// MaxInPlace is the size to which it can grow on its node. Without a running process, it equals MaxElsewhere.
	MaxInPlace uint64
	// MaxElsewhere is the size with which it could start on any node.
	MaxElsewhere uint64
	// DeploymentWaits is set if a missing process of a deployment fits on no node, but would without the overflow pool.
	DeploymentWaits bool
}

// CapacityOfOverflow returns the capacity for the overflow pool.
func CapacityOfOverflow(m *state.Machine) (c OverflowCapacity) {
	var process *weirv1.Task
	if pool := m.PoolByName(route.Overflow); pool.GetReplicas() > 0 {
		c.Memory = pool.Resources.GetMemoryBytes()
		if i := slices.IndexFunc(pool.Tasks, proc.IsLive); i >= 0 {
			process = pool.Tasks[i]
		}
	}
	nodes := m.SchedulableNodes()
	for _, node := range nodes {
		free := uint64(max(node.Free.MemoryBytes, 0))
		if node.Name == process.GetNode() {
			free += c.Memory
			c.MaxInPlace = free
			c.DeploymentWaits = blocksDeployment(m, nodes, node, free)
		}
		c.MaxElsewhere = max(c.MaxElsewhere, free)
	}
	if process == nil {
		c.MaxInPlace = c.MaxElsewhere
	}
	return c
}

// blocksDeployment reports whether a missing serving process would fit only on the given node, and only if that had this
// much free memory.
func blocksDeployment(m *state.Machine, nodes []schedule.Node, node schedule.Node, free uint64) bool {
	for d := range m.Servers() {
		for _, g := range deploy.Generations(d) {
			needed := g.Resources.GetMemoryBytes()
			fits := func(n schedule.Node) bool {
				return schedule.Matches(n.Record, g.Where) && int64(n.Free.MemoryBytes) >= int64(needed)
			}
			staying := slices.DeleteFunc(g.Tasks(d), func(t *weirv1.Task) bool { return !proc.IsLive(t) || t.Leaving })
			isMissing := d.Pool != route.Overflow && len(staying) < int(g.Size)
			if isMissing && needed <= free && schedule.Matches(node.Record, g.Where) && !slices.ContainsFunc(nodes, fits) {
				return true
			}
		}
	}
	return false
}
