package stateview

import (
	"cmp"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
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
	// Accepted has the digests of the versions that the deployment serves or can roll back to. A defect does not stop those, so that
	// the deployment can still be scaled, moved and rolled back. It is set only with Awaited.
	Accepted []string
	// Measures are the custom metrics that the processes compute on requests, or nil for only the standard ones.
	Measures *weirv1.Measures
	// Generation is set for the processes that will replace the deployment's current ones.
	Generation uint32
	// Candidate is set if those processes must also load the candidate of a running rollout before they take over.
	Candidate *weirv1.ServedVersion
	// HasUserCode is set once the state records that the deployment has user code.
	HasUserCode bool
	// MayMove is set if the deployment can still move to other processes, in case the processes of this pool refuse its
	// user code.
	MayMove bool
}

// Needed returns the versions for which the pool must grow if they do not fit.
func (r LoadRequest) Needed() []*weirv1.ServedVersion {
	if r.Candidate == nil {
		return r.Awaited
	}
	return append(slices.Clip(r.Awaited), r.Candidate)
}

// ServedOf returns the serving configuration of the named deployment, or false if it does not exist.
func ServedOf(m *state.Machine, name string) (Served, bool) {
	d := m.DeploymentByName(name)
	if d == nil {
		return Served{}, false
	}
	pool := poolOf(d)
	var s Served
	current := LoadRequest{Pool: pool, Processes: int(d.Replicas)}
	if version := deploy.CurrentVersion(d); version != nil {
		version.PredatesIsolation = d.PredatesIsolation
		s.Route = &weirv1.Route{Name: name, Version: version, Pool: pool, Replicas: d.Replicas, Log: d.Settings.GetLog(), Team: d.Team}
		s.Route.KeepColumns = slices.Clone(d.Settings.GetKeepColumns())
		if labels := d.Settings.GetLabels(); len(labels) > 0 {
			s.Route.Labels, s.Route.LabelLog = rules.CloneAll(labels), traffic.LabelLogID(name, d.CreatedAt.AsTime())
		}
		if d.MostReplicas > d.LeastReplicas {
			s.Route.MostReplicas = d.MostReplicas
		}
		s.Route.Previous = proto.CloneOf(rules.Last(d.Earlier))
		if d.Trial.GetReady() {
			s.Route.Trial = proto.CloneOf(d.Trial)
			s.Route.Trial.Version.PredatesIsolation = d.PredatesIsolation
		}
		if d.Replicas > 0 {
			current.Versions = append(current.Versions, version)
		}
	}
	for _, version := range candidateVersions(d) {
		current.Versions = append(current.Versions, proto.CloneOf(version))
		current.Processes = max(current.Processes, 1)
	}
	if !d.Trial.GetReady() && d.Trial != nil {
		current.Awaited = append(current.Awaited, proto.CloneOf(d.Trial.Version))
	}
	if next := d.Trial.GetNext(); next != nil {
		current.Awaited = append(current.Awaited, proto.CloneOf(next))
	}
	applyShards(d.Shards, s.Route, &current)
	if needed := deploy.RequiredLoads(d, d.Next); needed > 0 {
		next := LoadRequest{Pool: pool, Processes: int(needed), Versions: []*weirv1.ServedVersion{proto.CloneOf(d.Next.Version)}}
		next.Awaited = next.Versions
		next.Versions[0].Shards = d.Next.Shards
		switch {
		case d.Next.Generation != 0:
			next.Pool = route.PendingPool(name)
			next.Generation = d.Next.Generation
			if d.Trial.GetReady() && !deploy.SameVersion(d.Trial.Version, d.Next.Version) {
				next.Candidate = proto.CloneOf(d.Trial.Version)
				next.Candidate.Shards = d.Next.Shards
				next.Versions = next.Needed()
			}
			s.Loads = append(s.Loads, next)
		case (d.Next.Isolated && d.Pool != "") || d.Next.Shards != d.Shards:
			next.Pool = route.DedicatedPool(name)
			s.Loads = append(s.Loads, next)
		default:
			current.Versions = append(current.Versions, next.Versions...)
			current.Awaited = append(current.Awaited, next.Awaited...)
			current.Processes = max(current.Processes, next.Processes)
		}
	}
	if len(current.Versions) > 0 {
		s.Loads = append(s.Loads, current)
	}
	for i := range s.Loads {
		if len(s.Loads[i].Awaited) > 0 {
			s.Loads[i].Accepted = acceptedDigests(d)
		}
		s.Loads[i].Measures = measuresOf(d)
		s.Loads[i].HasUserCode = d.UserCode
		s.Loads[i].MayMove = m.IsolatesDeployments() && (!d.UserCode || d.Next != nil)
	}
	return s, true
}

// acceptedDigests returns LoadRequest.Accepted.
func acceptedDigests(d *weirv1.Deployment) []string {
	digests := []string{d.Digest}
	if d.Trial.GetReady() {
		digests = append(digests, d.Trial.Version.GetDigest())
	}
	for _, version := range d.Earlier {
		digests = append(digests, version.GetDigest())
	}
	return digests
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

// candidateVersions returns the versions that processes must keep loaded in addition to the current one.
func candidateVersions(d *weirv1.Deployment) []*weirv1.ServedVersion {
	if d.Trial == nil {
		return nil
	}
	if d.Trial.Next != nil {
		return []*weirv1.ServedVersion{d.Trial.Version, d.Trial.Next}
	}
	return []*weirv1.ServedVersion{d.Trial.Version}
}

// measuresOf returns what the processes of a deployment measure, or nil for the defaults.
func measuresOf(d *weirv1.Deployment) *weirv1.Measures {
	measures := proto.CloneOf(d.Settings.GetMeasures())
	if drift := d.Settings.GetDrift(); drift != nil {
		measures = cmp.Or(measures, new(weirv1.Measures))
		measures.Drift = proto.CloneOf(drift)
	}
	return measures
}

// poolOf returns the name of the pool that serves a deployment.
func poolOf(d *weirv1.Deployment) string {
	if d.Pool != "" {
		return d.Pool
	}
	return route.DedicatedPool(d.Name)
}

// ServedModel returns the versions of a model that gateways route to, or nil if it has none.
func ServedModel(m *state.Machine, name string) *weirv1.ServedModel {
	versions := m.ModelVersions(name)
	if len(versions) == 0 {
		return nil
	}
	base := m.NameRecord(access.KindModel, name)
	served := &weirv1.ServedModel{Name: name, Aliases: maps.Clone(base.GetAliases())}
	served.Teams = append([]string{access.TeamName(base.GetTeam())}, base.GetSharedWith()...)
	if latest := chain.Versions(versions).Latest(); latest != versions[len(versions)-1].Version {
		served.Aliases = maps.Collect(maps.All(served.Aliases))
		served.Aliases[route.Latest] = latest
	}
	for _, v := range versions[max(0, len(versions)-maxRoutedVersions):] {
		served.Versions = append(served.Versions, servedVersion(v))
	}
	for _, number := range served.Aliases {
		if !slices.ContainsFunc(served.Versions, func(v *weirv1.ServedVersion) bool { return v.Version == number }) {
			if v := m.ModelVersion(name, number); v != nil {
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

// ServingPool is a pool with the details that the leader needs to manage it.
type ServingPool struct {
	*weirv1.Pool
	// Desired is the desired number of processes, and Resources is the reservation of each.
	Desired   int
	Resources *weirv1.Resources
	// AfterHandover is the pool with each leaving process replaced by its successor. It is nil until a successor has joined.
	AfterHandover *weirv1.Pool
}

// PoolOf returns the pool with the name that routes use, with its joined processes, or nil if it does not exist. The
// overflow pool always exists, which is how gateways learn that they may use it.
func PoolOf(m *state.Machine, name string) *ServingPool {
	d := m.PoolNamed(name)
	if d == nil && name == route.Overflow {
		return &ServingPool{Pool: &weirv1.Pool{Name: name}}
	}
	if d == nil || !deploy.HasOwnProcesses(d) {
		return nil
	}
	generation := deploy.CurrentGeneration(d)
	resources := cmp.Or(d.Resources, generation.Resources)
	if route.IsPending(name) {
		if d.Next.GetGeneration() == 0 {
			return nil
		}
		generation = deploy.NextGeneration(d)
		resources = generation.Resources
	}
	pool := &ServingPool{
		Pool: &weirv1.Pool{Name: name, Sharded: deploy.IsSharded(d)}, Desired: int(generation.Size),
		Resources: proto.CloneOf(resources),
	}
	var newest []*weirv1.ServingProcess // the newest process of each slot
	for _, task := range generation.Tasks(d) {
		if task.State != weirv1.TaskState_TASK_STATE_RUNNING || task.Address == "" || !task.Frames { // A stored task may predate frames.
			continue
		}
		process := &weirv1.ServingProcess{TaskId: task.Id, Node: task.Node, Address: task.Address, Frames: true, Certificate: task.Certificate}
		if last := len(newest) - 1; last >= 0 && route.Slot(newest[last].TaskId) == int(task.Index) {
			newest[last] = process
			continue
		}
		pool.Processes = append(pool.Processes, process)
		newest = append(newest, process)
	}
	if !slices.Equal(pool.Processes, newest) {
		pool.AfterHandover = &weirv1.Pool{Name: name, Sharded: pool.Sharded, Processes: newest}
	}
	return pool
}

// Equal reports whether two pools have the same processes of the same size. Either may be nil.
func (p *ServingPool) Equal(other *ServingPool) bool {
	if p == nil || other == nil {
		return p == other
	}
	return proto.Equal(p.Pool, other.Pool) && proto.Equal(p.AfterHandover, other.AfterHandover) && proto.Equal(p.Resources, other.Resources)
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
func PoolNames(m *state.Machine) []string {
	var names []string
	for deployment := range m.Servers() {
		names = append(names, nameOfPool(deployment))
	}
	slices.Sort(names)
	return names
}

func nameOfPool(d *weirv1.Deployment) string {
	if deploy.IsPool(d) {
		return d.Pool
	}
	return route.DedicatedPool(d.Name)
}

// ServingTask returns the serving task with the given id, or nil.
func ServingTask(m *state.Machine, id string) *weirv1.Task {
	if o, err := m.FindTask(id); err == nil && o.Deployment != nil {
		return proto.CloneOf(o.Task)
	}
	return nil
}

// ShardNeed describes a version with a large embedding table that does not fit in its processes.
type ShardNeed struct {
	Deployment string
	Version    *weirv1.ServedVersion
	// Memory returns the memory of each process for a number of shards.
	Memory func(shards uint32) uint64
}

// PlanShards returns a resize to the fewest shards for which the nodes have enough memory. It never reduces the number of
// shards. It returns nil if no number fits, or if the version is not the deployment's pending version.
func PlanShards(m *state.Machine, need ShardNeed) *weirv1.PoolSize {
	d := m.DeploymentByName(need.Deployment)
	if d.GetNext() == nil || !deploy.SameVersion(d.Next.Version, need.Version) {
		return nil
	}
	for shards := max(d.Next.Shards, 1); shards <= route.MaxShards; shards++ {
		size := proto.CloneOf(deploy.OwnResources(d, d.Next))
		size.MemoryBytes = need.Memory(shards)
		if _, ok := m.FitShards(d, shards, size); ok {
			return &weirv1.PoolSize{Pool: route.DedicatedPool(d.Name), Shards: shards, Resources: size}
		}
	}
	return nil
}
