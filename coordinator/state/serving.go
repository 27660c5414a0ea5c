package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/route"
	"github.com/weir-ml/weir/serve/traffic"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Served is the serving configuration of a deployment, from which the leader derives routes and model placement.
type Served struct {
	// Route is nil until the deployment has a current version.
	Route *weirv1.Route
	// Loads lists, per pool, the versions that its processes must load.
	Loads []LoadRequest
}

// LoadRequest asks for versions to be loaded by a number of processes of a pool.
type LoadRequest struct {
	Pool      string
	Processes int
	Versions  []*weirv1.ServedVersion
	// Awaited is the subset of Versions that an exchange or rollout is waiting for.
	Awaited []*weirv1.ServedVersion
	// Measures are the custom metrics that the processes compute on requests, or nil for only the standard ones.
	Measures *weirv1.Measures
}

// Served returns the serving configuration of the named deployment, or false if it does not exist.
func (m *Machine) Served(name string) (Served, bool) {
	d := m.deployment(name)
	if d == nil {
		return Served{}, false
	}
	pool := poolOf(d)
	var s Served
	current := LoadRequest{Pool: pool, Processes: int(d.Replicas)}
	if version := servingVersion(d); version != nil {
		s.Route = &weirv1.Route{Name: name, Version: version, Pool: pool, Replicas: d.Replicas, Log: d.Settings.GetLog(), Team: d.Team}
		s.Route.KeepColumns = slices.Clone(d.Settings.GetKeepColumns())
		if labels := d.Settings.GetLabels(); len(labels) > 0 {
			s.Route.Labels, s.Route.LabelLog = cloneAll(labels), traffic.LabelLogID(name, d.CreatedAt.AsTime())
		}
		if d.MostReplicas > d.LeastReplicas {
			s.Route.MostReplicas = d.MostReplicas
		}
		if last := len(d.Earlier); last > 0 {
			s.Route.Previous = proto.CloneOf(d.Earlier[last-1])
		}
		if d.Trial.GetReady() {
			s.Route.Trial = proto.CloneOf(d.Trial)
		}
		if d.Replicas > 0 {
			current.Versions = append(current.Versions, version)
		}
	}
	for _, version := range candidateVersions(d) {
		current.Versions, current.Processes = append(current.Versions, proto.CloneOf(version)), max(current.Processes, 1)
	}
	if !d.Trial.GetReady() && d.Trial != nil {
		current.Awaited = append(current.Awaited, proto.CloneOf(d.Trial.Version))
	}
	if next := d.Trial.GetNext(); next != nil {
		current.Awaited = append(current.Awaited, proto.CloneOf(next))
	}
	applyShards(d.Shards, s.Route, &current)
	if needed := requiredLoads(d, d.Next); needed > 0 {
		next := LoadRequest{Pool: pool, Processes: int(needed), Versions: []*weirv1.ServedVersion{proto.CloneOf(d.Next.Version)}}
		next.Awaited = next.Versions
		next.Versions[0].Shards = d.Next.Shards
		if d.Next.Isolated && d.Pool != "" || d.Next.Shards != d.Shards {
			next.Pool = route.DedicatedPool(name)
			s.Loads = append(s.Loads, next)
		} else {
			current.Versions, current.Awaited = append(current.Versions, next.Versions...), append(current.Awaited, next.Awaited...)
			current.Processes = max(current.Processes, next.Processes)
		}
	}
	if len(current.Versions) > 0 {
		s.Loads = append(s.Loads, current)
	}
	for i := range s.Loads {
		s.Loads[i].Measures = measuresOf(d)
	}
	return s, true
}

// poolOf returns the name of the pool that serves a deployment.
func poolOf(d *weirv1.Deployment) string {
	if d.Pool != "" {
		return d.Pool
	}
	return route.DedicatedPool(d.Name)
}

// versionsOf returns the registered versions that a deployment needs: current, pending and candidate.
func versionsOf(d *weirv1.Deployment) (versions []modelNumber) {
	if d.Version != 0 && d.Point == "" {
		versions = append(versions, modelNumber{d.Model, d.Version})
	}
	for _, v := range []*weirv1.ServedVersion{d.Next.GetVersion(), d.Trial.GetVersion()} {
		if v != nil && v.Point == "" {
			versions = append(versions, modelNumber{v.Model, v.Version})
		}
	}
	return versions
}

// isLoading reports whether an exchange or rollout of a deployment is waiting for processes to load a version.
func isLoading(d *weirv1.Deployment) bool {
	return requiredLoads(d, d.Next) > 0 || d.Trial != nil && (!d.Trial.Ready || d.Trial.Next != nil)
}

// Loading returns the sorted names of the deployments that are waiting for processes to load a version.
func (m *Machine) Loading() []string {
	var names []string
	for o := range m.currentIndex().loading {
		if o.visibleTo(m) {
			names = append(names, o.deployment.Name)
		}
	}
	slices.Sort(names)
	return names
}

// DeploymentNames returns the sorted names of all deployments.
func (m *Machine) DeploymentNames() []string {
	all := m.visibleDeployments()
	names := make([]string, len(all))
	for i, d := range all {
		names[i] = d.Name
	}
	return names
}

// ServedModel returns the versions of a model that gateways route to, or nil if it has none.
func (m *Machine) ServedModel(name string) *weirv1.ServedModel {
	versions := m.modelVersions(name)
	if len(versions) == 0 {
		return nil
	}
	base := m.nameRecord(KindModel, name)
	served := &weirv1.ServedModel{Name: name, Aliases: maps.Clone(base.GetAliases())}
	served.Teams = append([]string{teamName(base.GetTeam())}, base.GetSharedWith()...)
	for _, v := range versions[max(0, len(versions)-maxRoutedVersions):] {
		served.Versions = append(served.Versions, servedVersion(v))
	}
	for _, number := range served.Aliases {
		if !slices.ContainsFunc(served.Versions, func(v *weirv1.ServedVersion) bool { return v.Version == number }) {
			if v := m.modelVersion(name, number); v != nil {
				served.Versions = append(served.Versions, servedVersion(v))
			}
		}
	}
	slices.SortFunc(served.Versions, func(a, b *weirv1.ServedVersion) int { return int(int64(a.Version) - int64(b.Version)) })
	return served
}

// maxRoutedVersions is how many of a model's newest versions gateways route to, in addition to those with an alias.
const maxRoutedVersions = 100

func servedVersion(v *weirv1.ModelVersion) *weirv1.ServedVersion {
	return &weirv1.ServedVersion{Model: v.Model, Version: v.Version, Prefix: v.Prefix, Digest: v.Digest, Runtime: v.Runtime}
}

// ModelNames returns the sorted names of all models that have versions.
func (m *Machine) ModelNames() []string { return slices.Sorted(slices.Values(m.names(KindModel))) }

// ServingPool is a pool with the details that the leader needs to manage it.
type ServingPool struct {
	*weirv1.Pool
	// Desired is the desired number of processes, and Resources is the reservation of each.
	Desired   int
	Resources *weirv1.Resources
	// ReadyVersions holds, by task id, the version served by each process without the frame protocol.
	ReadyVersions map[string]uint64
}

// Pool returns the pool with the name that routes use, with its joined processes, or nil if it does not exist.
func (m *Machine) Pool(name string) *ServingPool {
	d := m.poolNamed(name)
	if d == nil || !hasOwnProcesses(d) {
		return nil
	}
	pool := &ServingPool{Pool: &weirv1.Pool{Name: name, Sharded: isSharded(d)}, Desired: int(desiredProcesses(d)), Resources: proto.CloneOf(cmp.Or(d.Resources, processResources(d))), ReadyVersions: make(map[string]uint64)}
	for i, task := range d.Tasks {
		if task.State != weirv1.TaskState_TASK_STATE_RUNNING || task.Address == "" {
			continue
		}
		pool.Processes = append(pool.Processes, &weirv1.ServingProcess{TaskId: task.Id, Node: task.Node, Address: task.Address, Frames: task.Frames, Certificate: task.Certificate})
		if !task.Frames {
			pool.ReadyVersions[task.Id] = d.ReadyVersions[i]
		}
	}
	return pool
}

// Without returns the task ids of the processes that are in p but not in other. Either may be nil.
func (p *ServingPool) Without(other *ServingPool) (removed []string) {
	if p == nil {
		return nil
	}
	for _, process := range p.Processes {
		if other == nil || !slices.ContainsFunc(other.Processes, func(o *weirv1.ServingProcess) bool { return o.TaskId == process.TaskId }) {
			removed = append(removed, process.TaskId)
		}
	}
	return removed
}

// PoolNames returns the sorted names of all pools.
func (m *Machine) PoolNames() []string {
	var names []string
	for _, o := range m.currentIndex().servers {
		names = append(names, nameOfPool(o.deployment))
	}
	slices.Sort(names)
	return names
}

func nameOfPool(d *weirv1.Deployment) string {
	if isPool(d) {
		return d.Pool
	}
	return route.DedicatedPool(d.Name)
}

// MinSharedPoolSize returns the most processes that any deployment needs from the shared pool, or 0 if none uses it.
func (m *Machine) MinSharedPoolSize() int {
	size := uint32(0)
	for processes := range m.currentIndex().sharedPoolDemand {
		size = max(size, processes)
	}
	return int(size)
}

// DesiredVersion returns the version that a deployment's processes should load: the pending one, or else the current
// one.
func DesiredVersion(d *weirv1.Deployment) *weirv1.ServedVersion {
	if next := d.Next.GetVersion(); next != nil {
		return next
	}
	return servingVersion(d)
}

// legacyDeployment returns a copy of a deployment for processes of the first release, which expect the desired version
// in its top-level fields.
func legacyDeployment(d *weirv1.Deployment) *weirv1.Deployment {
	d = proto.CloneOf(d)
	if next := d.Next.GetVersion(); next != nil {
		d.Model, d.Version, d.Prefix, d.Digest = next.Model, next.Version, next.Prefix, next.Digest
	}
	return d
}

// scaleDeployments changes the replica counts of deployments. A missing deployment is an error only if it is the sole
// target.
func (c change) scaleDeployments(scales []*weirv1.DeploymentScale) error {
	for _, scale := range scales {
		d := c.deployment(scale.GetDeployment())
		if d == nil {
			if len(scales) == 1 {
				return fmt.Errorf("%w: deployment %q", ErrNotFound, scale.GetDeployment())
			}
			continue
		}
		lo, hi := d.LeastReplicas, d.MostReplicas
		if scale.Range != nil {
			lo, hi = scale.Range.Least, scale.Range.Most
		}
		if lo > hi || max(scale.Replicas, hi) > maxReplicas {
			return fmt.Errorf("%w: deployment %s cannot have %d replicas, from %d to %d", ErrInvalid, d.Name, scale.Replicas, lo, hi)
		}
		d.Replicas, d.LeastReplicas, d.MostReplicas = scale.Replicas, lo, hi
		if hi > 0 {
			d.Replicas = min(max(d.Replicas, lo), hi)
		}
		if d.Next != nil {
			d.Next.Replicas, d.Next.LeastReplicas, d.Next.MostReplicas = d.Replicas, lo, hi
		}
		d.UpdatedAt = timestamppb.New(c.now)
		setReplicas(d, d.Tasks)
	}
	return nil
}

// ServingTask returns the serving task with the given id, or nil.
func (m *Machine) ServingTask(id string) *weirv1.Task {
	if o, err := m.findTask(id); err == nil && o.deployment != nil {
		return proto.CloneOf(o.task)
	}
	return nil
}

// ServingSizes returns the resources of the serving tasks on a node, by task id.
func (m *Machine) ServingSizes(node string) map[string]*weirv1.Resources {
	sizes := make(map[string]*weirv1.Resources)
	_, deployments := m.currentIndex().ownersOn(node)
	for _, o := range deployments {
		for _, task := range o.usageByNode[node].tasks {
			sizes[task.Id] = task.Resources
		}
	}
	return sizes
}
