package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/serve/route"
	"google.golang.org/protobuf/proto"
)

// A pool is a set of identical serving processes. An isolated deployment has dedicated processes and is its own pool;
// all other deployments share one. A shared pool is stored as a Deployment without a name, so the same code places and
// replaces the processes of both.

// minServingMemory is the minimum memory reserved for a serving process. The leader measures actual usage and resizes
// the reservation.
const minServingMemory = 256 << 20

// runtimeMemory is the default memory reservation of a process that serves imported models, by runtime.
var runtimeMemory = map[string]uint64{"torch": 1 << 30}

func isPool(d *weirv1.Deployment) bool { return d.Name == "" }

// hasOwnProcesses reports whether a pool or deployment has, or may get, processes of its own.
func hasOwnProcesses(d *weirv1.Deployment) bool {
	return isPool(d) || d.Pool == "" || d.Next.GetIsolated() || len(d.Tasks) > 0
}

// neededOfPool returns how many processes of the shared pool a deployment needs, or 0 if it has dedicated ones.
func neededOfPool(d *weirv1.Deployment) uint32 {
	if isPool(d) || d.Pool == "" {
		return 0
	}
	return max(d.Replicas, requiredLoads(d, d.Next), 1)
}

// desiredProcesses returns how many processes of its own a pool or deployment should have.
func desiredProcesses(d *weirv1.Deployment) uint32 {
	desired := uint32(0)
	if isPool(d) || d.Pool == "" {
		desired = processesFor(d.Replicas, d.Shards)
	}
	if d.Next.GetIsolated() {
		desired = max(desired, requiredLoads(d, d.Next))
	}
	return desired
}

// processResources returns the resources to reserve for a new process of a pool or deployment.
func processResources(d *weirv1.Deployment) *weirv1.Resources {
	if d.Next.GetIsolated() {
		return ownResources(d, d.Next)
	}
	return d.Resources
}

// ownResources returns the resources to reserve for each dedicated process of a deployment after the exchange next.
func ownResources(d *weirv1.Deployment, next *weirv1.Exchange) *weirv1.Resources {
	if next.Resources != nil {
		return proto.CloneOf(next.Resources)
	}
	if d.Pool == "" && d.Resources != nil {
		return d.Resources
	}
	memory := uint64(minServingMemory)
	if next.Version.GetRuntime() != "" {
		memory = cmp.Or(runtimeMemory[next.Version.Runtime], 2*minServingMemory)
	}
	return &weirv1.Resources{MemoryBytes: memory}
}

// ownSelector returns the node selector for the dedicated processes of a deployment.
func ownSelector(d *weirv1.Deployment, next *weirv1.Exchange) []*weirv1.Where {
	if len(next.GetWhere()) > 0 {
		return next.Where
	}
	return d.Where
}

// choosePool decides whether a deployment uses the shared pool after an exchange. A deployment with dedicated processes
// keeps them, because clients may know their addresses. Any other shares, unless it requests isolation, resources or
// nodes, or needs a runtime. Without a gateway nothing is shared, because clients can only call processes directly.
func (c change) choosePool(d *weirv1.Deployment, next *weirv1.Exchange) {
	next.Isolated = next.Isolated || next.Shards > 0 || next.Resources != nil || len(next.Where) > 0 || next.Version.Runtime != "" || d.Pool == "" && d.Version != 0 || !c.hasGateway()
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
	d := c.poolNamed(size.GetPool())
	if d == nil && size.GetPool() == route.Shared {
		d = &weirv1.Deployment{Pool: route.Shared, CreatedAt: c.timestamp(), Resources: &weirv1.Resources{MemoryBytes: minServingMemory}}
		c.addPool(d)
	}
	if d == nil {
		return fmt.Errorf("%w: pool %q", ErrNotFound, size.GetPool())
	}
	if size.Processes > maxReplicas {
		return fmt.Errorf("%w: invalid size for pool %s: %d processes", ErrInvalid, size.Pool, size.Processes)
	}
	if size.Shards > 0 && c.Has(RuleShards) {
		return c.reshard(d, size.Shards, size.Resources)
	}
	if next := d.Next; !isPool(d) && d.Pool != "" {
		if next == nil {
			return fmt.Errorf("%w: deployment %s has no pending version that needs dedicated processes", ErrStale, d.Name)
		}
		next.Isolated, next.Resources = true, size.Resources
		return nil
	}
	if size.Resources != nil {
		if err := c.checkResize(d, size.Resources); err != nil {
			return err
		}
		d.Resources = proto.CloneOf(size.Resources)
		for _, task := range d.Tasks {
			task.Resources = proto.CloneOf(size.Resources)
		}
	}
	if isPool(d) {
		d.Replicas = size.Processes
		setReplicas(d, d.Tasks)
	}
	d.UpdatedAt = c.timestamp()
	return nil
}

// checkResize returns an error if a node lacks the capacity to grow the pool's processes to size.
func (c change) checkResize(d *weirv1.Deployment, size *weirv1.Resources) error {
	free := make(map[string]schedule.Resources)
	for _, node := range append(c.SchedulableNodes(), c.quarantinedNodes()...) {
		free[node.Name] = node.Free
	}
	for _, task := range d.Tasks {
		remaining, connected := free[task.Node]
		if !isLive(task) || !connected {
			continue
		}
		growth := schedule.FromProto(size).Minus(schedule.FromProto(task.Resources))
		if free[task.Node] = remaining.Minus(growth); growth.MemoryBytes > 0 && free[task.Node].MemoryBytes < 0 || growth.CPUMillis > 0 && free[task.Node].CPUMillis < 0 {
			return fmt.Errorf("%w: node %s has no capacity for processes of %d MiB", ErrStale, task.Node, size.MemoryBytes>>20)
		}
	}
	return nil
}

// poolNamed returns the shared pool or isolated deployment that a pool name refers to, or nil. See package route.
func (m *Machine) poolNamed(name string) *weirv1.Deployment {
	if deployment, isDedicated := route.OwnerOf(name); isDedicated {
		return m.deployment(deployment)
	}
	return m.pool(name)
}

// SupportsLayout reports whether the version that replaces current may have a layout. Any node may be running the
// deployment's processes, unless current has a layout too; see editionOf.
// outdated are the serving processes that do not announce support. An upgraded agent has yet to replace those on its
// node, which may be of any earlier release.
func (m *Machine) SupportsLayout(current *weirv1.ServedVersion, outdated ...string) bool {
	awaitsReplacement := func(taskID string) bool {
		o, err := m.findTask(taskID)
		return err == nil && edition.Edition(m.node(o.task.Node).GetEdition()) > edition.Third
	}
	return m.Has(RuleLayouts) &&
		(current.GetLayout() != nil || m.Edition().Has(edition.ImportedModels) && !slices.ContainsFunc(outdated, awaitsReplacement))
}

// editionOf returns the edition that a node must support to run a process of a pool or deployment.
func (m *Machine) editionOf(d *weirv1.Deployment) edition.Edition {
	if isPool(d) {
		return edition.SharedServing
	}
	e := edition.Edition(m.run(cmp.Or(d.Next.GetRunId(), d.RunId)).GetEdition())
	if isSharded(d) {
		return max(e, edition.ShardedServing)
	}
	// Earlier releases would ignore a layout, and return wrong predictions.
	if d.Layout != nil || d.Next.GetVersion().GetLayout() != nil || d.Trial.GetVersion().GetLayout() != nil {
		return max(e, edition.ImportedModels)
	}
	return e
}
