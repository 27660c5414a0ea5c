package state

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/serve/route"
)

// A sharded deployment has replicas × shards identical processes. Each serves requests and holds one shard of the
// embedding table (SH1). The number of shards is a setting of the deployment, and changes only through an exchange. The
// state stores 0 for a deployment that is not sharded.

func processesFor(replicas, shards uint32) uint32 { return replicas * max(shards, 1) }

func isSharded(d *weirv1.Deployment) bool { return d.Shards > 0 || d.Next.GetShards() > 0 }

// desiredShards returns the number of shards after any pending exchange.
func desiredShards(d *weirv1.Deployment) uint32 {
	if d.Next != nil {
		return d.Next.Shards
	}
	return d.Shards
}

// settleShards converts the requested number of shards, which is 0 for unchanged, to the stored form.
func settleShards(d *weirv1.Deployment, next *weirv1.Exchange) error {
	if next.Shards = cmp.Or(next.Shards, desiredShards(d)); next.Shards == 1 || next.Version.Runtime != "" {
		next.Shards = 0
	}
	if replicas := max(next.Replicas, next.MostReplicas); next.Shards > route.MaxShards || processesFor(replicas, next.Shards) > maxReplicas {
		return fmt.Errorf("%w: deployment %s: %d replicas of %d shards are too many processes; the limit is %d", ErrInvalid, d.Name, replicas, next.Shards, maxReplicas)
	}
	return nil
}

// applyShards adapts the route and the load request of a deployment's current processes to its shards. r may be nil.
func applyShards(shards uint32, r *weirv1.Route, request *LoadRequest) {
	if shards == 0 {
		return
	}
	request.Processes *= int(shards)
	versions := slices.Concat(request.Versions, request.Awaited)
	if r != nil {
		r.Replicas, r.MostReplicas = r.Replicas*shards, r.MostReplicas*shards
		versions = append(versions, r.Version, r.Previous, r.Trial.GetVersion())
	}
	for _, v := range versions {
		if v != nil {
			v.Shards = shards
		}
	}
}

// copiesOf returns the tasks that hold the same shard as the given slot.
func copiesOf(tasks []*weirv1.Task, slot, shards uint32) []*weirv1.Task {
	return slices.DeleteFunc(slices.Clone(tasks), func(t *weirv1.Task) bool { return t.Index%shards != slot%shards })
}

// ShardNeed describes a version with a large embedding table that does not fit in its processes.
type ShardNeed struct {
	Deployment string
	Version    *weirv1.ServedVersion
	// Memory returns the memory of each process for a number of shards.
	Memory func(shards uint32) uint64
}

// PlanShards returns the resize with the fewest shards, and at least as many as now, for which the nodes have enough
// memory. It returns nil if there is none, or if the version is not the deployment's pending one.
func (m *Machine) PlanShards(need ShardNeed) *weirv1.PoolSize {
	d := m.deployment(need.Deployment)
	if d.GetNext() == nil || !sameVersion(d.Next.Version, need.Version) || !m.Has(RuleShards) || !m.Edition().Has(edition.ShardedServing) {
		return nil
	}
	for shards := max(d.Next.Shards, 1); shards <= route.MaxShards; shards++ {
		size := proto.CloneOf(ownResources(d, d.Next))
		size.MemoryBytes = need.Memory(shards)
		if _, ok := m.fitShards(d, shards, size); ok {
			return &weirv1.PoolSize{Pool: route.DedicatedPool(d.Name), Shards: shards, Resources: size}
		}
	}
	return nil
}

// fitShards reports whether the nodes have the memory for the pending version's processes. It returns the tasks that
// cannot grow in place and must start again elsewhere. Tasks that serve the current version never do.
func (m *Machine) fitShards(d *weirv1.Deployment, shards uint32, size *weirv1.Resources) (moved []*weirv1.Task, ok bool) {
	memory := int64(max(size.GetMemoryBytes(), 1))
	free := make(map[string]int64)
	for _, node := range m.SchedulableNodes() {
		if schedule.Matches(node.Record, ownSelector(d, d.Next)) {
			free[node.Name] = int64(node.Free.MemoryBytes)
		}
	}
	desired := int64(processesFor(max(d.Next.Replicas, 1), shards))
	unplaced := desired
	for _, task := range d.Tasks {
		if !isLive(task) {
			continue
		}
		held := int64(task.Resources.GetMemoryBytes())
		switch {
		case memory-held <= max(free[task.Node], 0):
			free[task.Node] -= memory - held
			unplaced--
		case d.Version != 0 && d.Pool == "" && task.Index < processesFor(d.Replicas, d.Shards):
			return nil, false
		default:
			free[task.Node] += held
			moved = append(moved, task)
		}
	}
	for _, bytes := range free {
		unplaced -= max(bytes, 0) / memory
	}
	return moved, unplaced <= 0 && desired <= maxReplicas
}

// reshard gives the pending version of a deployment a number of shards, in dedicated processes of the given size.
func (c change) reshard(d *weirv1.Deployment, shards uint32, size *weirv1.Resources) error {
	if d.Next == nil || size == nil || shards > route.MaxShards {
		return fmt.Errorf("%w: deployment %s has no pending version that can get %d shards", ErrStale, d.Name, shards)
	}
	moved, ok := c.fitShards(d, shards, size)
	if !ok {
		return fmt.Errorf("%w: the nodes have no capacity for %d shards of %d MiB", ErrStale, shards, size.MemoryBytes>>20)
	}
	if shards > 1 {
		d.Next.Shards = shards
	}
	d.Next.Isolated, d.Next.Resources, d.UpdatedAt = true, proto.CloneOf(size), c.timestamp()
	d.Resources = proto.CloneOf(size)
	for _, task := range d.Tasks {
		if slices.Contains(moved, task) {
			task.State, task.EndedAt = weirv1.TaskState_TASK_STATE_LOST, c.timestamp()
		} else {
			task.Resources = proto.CloneOf(size)
		}
	}
	return nil
}
