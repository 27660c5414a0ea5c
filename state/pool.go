package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"google.golang.org/protobuf/proto"
)

// A pool is a set of identical serving processes. An isolated deployment has dedicated processes and is its own pool;
// all other deployments share one. A shared pool is stored as a Deployment without a name, so the same code places and
// replaces the processes of both.

// choosePool decides whether a deployment uses the shared pool after an exchange. A deployment with dedicated processes
// keeps them, because clients may know their addresses. Any other deployment uses the shared pool, unless it needs a
// runtime, has user code, or requests isolation, resources or nodes. Without a gateway nothing is shared, because clients
// can only call processes directly.
func (c change) choosePool(d *weirv1.Deployment, next *weirv1.Exchange) {
	needsOwn := next.Isolated || next.Shards > 0 || next.Resources != nil || len(next.Where) > 0 || next.Version.Runtime != "" || d.UserCode
	hasOwn := d.Pool == "" && d.Version != 0
	next.Isolated = needsOwn || hasOwn || !c.hasGateway()
	if !next.Isolated && d.Pool == "" {
		d.Pool = route.Shared
	}
}

// hasGateway reports whether a connected node has a gateway. If no node is connected, it considers all nodes.
func (m *Machine) hasGateway() bool {
	connected := slices.ContainsFunc(m.state.Nodes, func(node *weirv1.Node) bool { return node.Connected })
	return slices.ContainsFunc(m.state.Nodes, func(node *weirv1.Node) bool { return node.Gateway != "" && node.Connected == connected })
}

// resize changes the number or the size of a pool's processes without restarting them. It rejects a size that does not
// fit their nodes. For a deployment in the shared pool, it gives the pending version dedicated processes instead.
func (c change) resize(size *weirv1.PoolSize) error {
	d := c.PoolNamed(size.GetPool())
	if d == nil && (size.GetPool() == route.Shared || (size.GetPool() == route.Overflow && c.Has(rules.OverflowPool))) {
		d = &weirv1.Deployment{Pool: size.Pool, CreatedAt: c.timestamp(), Resources: &weirv1.Resources{MemoryBytes: deploy.MinServingMemory}}
		c.addPool(d)
	}
	if d == nil {
		return fmt.Errorf("%w: pool %q", rules.ErrNotFound, size.GetPool())
	}
	if size.Processes > deploy.MaxReplicas {
		return fmt.Errorf("%w: invalid size for pool %s: %d processes", rules.ErrInvalid, size.Pool, size.Processes)
	}
	if size.Shards > 0 && c.Has(rules.Shards) {
		return c.reshard(d, size.Shards, size.Resources)
	}
	if route.IsPending(size.Pool) {
		return c.resizePending(d, size.Resources)
	}
	next := d.Next
	if !deploy.IsPool(d) && d.Pool != "" {
		if next == nil {
			return fmt.Errorf("%w: deployment %s has no pending version that needs dedicated processes", rules.ErrStale, d.Name)
		}
		next.Isolated, next.Resources = true, size.Resources
		return nil
	}
	if size.Resources != nil {
		tasks := deploy.CurrentGeneration(d).Tasks(d)
		if err := c.checkResize(tasks, size.Resources); err != nil {
			return err
		}
		d.Resources = proto.CloneOf(size.Resources)
		for _, task := range tasks {
			task.Resources = proto.CloneOf(size.Resources)
		}
	}
	if deploy.IsPool(d) {
		d.Replicas = size.Processes
		deploy.SetReplicas(d, d.Tasks)
	}
	d.UpdatedAt = c.timestamp()
	return nil
}

// resizePending changes the size of the processes that will replace a deployment's current ones.
func (c change) resizePending(d *weirv1.Deployment, size *weirv1.Resources) error {
	if d.Next.GetGeneration() == 0 || size == nil {
		return fmt.Errorf("%w: deployment %s has no pending processes", rules.ErrStale, d.Name)
	}
	tasks := deploy.NextGeneration(d).Tasks(d)
	if err := c.checkResize(tasks, size); err != nil {
		return err
	}
	d.Next.Resources = size
	for _, task := range tasks {
		task.Resources = proto.CloneOf(size)
	}
	return nil
}

// checkResize returns an error if a node lacks the capacity to grow serving processes to size.
func (c change) checkResize(tasks []*weirv1.Task, size *weirv1.Resources) error {
	free := make(map[string]schedule.Resources)
	for _, node := range append(c.SchedulableNodes(), c.quarantinedNodes()...) {
		free[node.Name] = node.Free
	}
	for _, task := range tasks {
		remaining, connected := free[task.Node]
		if !proc.IsLive(task) || !connected {
			continue
		}
		growth := schedule.FromProto(size).Minus(schedule.FromProto(task.Resources))
		remaining = remaining.Minus(growth)
		free[task.Node] = remaining
		if (growth.MemoryBytes > 0 && remaining.MemoryBytes < 0) || (growth.CPUMillis > 0 && remaining.CPUMillis < 0) {
			return fmt.Errorf("%w: node %s has no capacity for processes of %d MiB", rules.ErrStale, task.Node, size.MemoryBytes>>20)
		}
	}
	return nil
}

// PoolNamed returns the shared pool or isolated deployment that a pool name refers to, or nil. See package route.
func (m *Machine) PoolNamed(name string) *weirv1.Deployment {
	if deployment, isDedicated := route.OwnerOf(name); isDedicated {
		return m.deployment(deployment)
	}
	return m.PoolByName(name)
}

// editionOf returns the edition that a node must support to run a process of a pool or deployment.
func (m *Machine) editionOf(d *weirv1.Deployment) edition.Edition {
	if deploy.IsPool(d) {
		return edition.First
	}
	e := edition.Edition(m.run(cmp.Or(d.Next.GetRunId(), d.RunId)).GetEdition())
	if len(d.Layout.GetDropped())+len(d.Next.GetVersion().GetLayout().GetDropped())+len(d.Trial.GetVersion().GetLayout().GetDropped()) > 0 {
		return max(e, edition.DroppedInputs)
	}
	return e
}

// A sharded deployment has replicas × shards identical processes. Each serves requests and holds one shard of the
// embedding table (SH1). The number of shards is a setting of the deployment, and changes only through an exchange. The
// state stores 0 for a deployment that is not sharded.

// FitShards reports whether the nodes have the memory for the pending version's processes. It returns the tasks that
// cannot grow in place and must start again elsewhere. Tasks that serve the current version are never moved.
func (m *Machine) FitShards(d *weirv1.Deployment, shards uint32, size *weirv1.Resources) (moved []*weirv1.Task, ok bool) {
	memory := int64(max(size.GetMemoryBytes(), 1))
	generation := deploy.NextGeneration(d)
	servesCurrent := d.Version != 0 && d.Pool == "" && d.Next.Generation == 0
	free := make(map[string]int64)
	for _, node := range m.SchedulableNodes() {
		if schedule.Matches(node.Record, generation.Where) {
			free[node.Name] = int64(node.Free.MemoryBytes)
		}
	}
	desired := int64(deploy.ProcessesFor(max(d.Next.Replicas, 1), shards))
	unplaced := desired
	for _, task := range generation.Tasks(d) {
		if !proc.IsLive(task) {
			continue
		}
		held := int64(task.Resources.GetMemoryBytes())
		switch {
		case memory-held <= max(free[task.Node], 0):
			free[task.Node] -= memory - held
			unplaced--
		case servesCurrent && task.Index < deploy.ProcessesFor(d.Replicas, d.Shards):
			return nil, false
		default:
			free[task.Node] += held
			moved = append(moved, task)
		}
	}
	for _, bytes := range free {
		unplaced -= max(bytes, 0) / memory
	}
	return moved, unplaced <= 0 && desired <= deploy.MaxReplicas
}

// reshard gives the pending version of a deployment a number of shards, in dedicated processes of the given size.
func (c change) reshard(d *weirv1.Deployment, shards uint32, size *weirv1.Resources) error {
	if d.Next == nil || size == nil || shards > route.MaxShards {
		return fmt.Errorf("%w: deployment %s has no pending version that can get %d shards", rules.ErrStale, d.Name, shards)
	}
	moved, ok := c.FitShards(d, shards, size)
	if !ok {
		return fmt.Errorf("%w: the nodes have no capacity for %d shards of %d MiB", rules.ErrStale, shards, size.MemoryBytes>>20)
	}
	if shards > 1 {
		d.Next.Shards = shards
	}
	d.Next.Isolated, d.Next.Resources, d.UpdatedAt = true, proto.CloneOf(size), c.timestamp()
	if d.Next.Generation == 0 {
		d.Resources = proto.CloneOf(size)
	}
	for _, task := range deploy.NextGeneration(d).Tasks(d) {
		if slices.Contains(moved, task) {
			task.State = weirv1.TaskState_TASK_STATE_LOST
			task.EndedAt = c.timestamp()
			task.Leaving = false
		} else {
			task.Resources = proto.CloneOf(size)
		}
	}
	return nil
}
