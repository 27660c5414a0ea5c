package routing

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// decide commits pool resizes, the outcomes of loading versions, and moves to other processes. needed is the replica count
// of the largest deployment in the shared pool.
func (s *Manager) decide(ctx context.Context, needed int) error {
	outcomes, sizes := s.outcomes(), s.sizes(needed)
	for _, size := range sizes {
		err := s.resize(ctx, size)
		if err != nil {
			if size.failure == nil {
				return err
			}
			if !s.yieldOverflow(time.Now()) { // Otherwise the resize is tried again with that memory.
				outcomes = append(outcomes, size.failure)
			}
		}
	}
	served := s.withMoves(outcomes)
	if proto.Size(served) == 0 {
		return nil
	}
	return s.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Served{Served: served}})
}

func sizeEntry(size *weirv1.PoolSize) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_PoolSize{PoolSize: size}}
}

// outcomes returns the awaited versions that have finished loading or failed.
func (s *Manager) outcomes() (outcomes []*weirv1.Serving) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range s.loading {
		for _, request := range s.loadRequests[name] {
			for _, version := range request.Awaited {
				ready, problem := s.readiness(name, request, version)
				if request.Candidate != nil && problem == "" {
					var withCandidate int
					withCandidate, problem = s.readiness(name, request, request.Candidate)
					ready = min(ready, withCandidate)
				}
				if ready >= request.Processes || problem != "" {
					outcomes = append(outcomes, outcomeOf(name, request, version, problem))
				}
			}
		}
	}
	return outcomes
}

// outcomeOf returns the report that a version has loaded, or has failed with a problem.
func outcomeOf(deployment string, request stateview.LoadRequest, version *weirv1.ServedVersion, problem string) *weirv1.Serving {
	return &weirv1.Serving{Deployment: deployment, Version: version.Version, Digest: version.Digest, Generation: request.Generation, Error: problem}
}

// readiness returns how many processes of a pool have loaded a version of a deployment, and any load error. A lack of
// memory is not an error here; see sizes.
func (s *Manager) readiness(deployment string, request stateview.LoadRequest, version *weirv1.ServedVersion) (ready int, problem string) {
	pool := s.pools[request.Pool]
	if pool == nil {
		return 0, ""
	}
	if crashes := s.crashes[modelKeyOf(deployment, version)]; crashes.count >= maxCrashes {
		problem = fmt.Sprintf("%d serving processes exited while loading the model; the last one %s", crashes.count, wording.Plain.Exit(crashes.last))
	}
	for _, process := range pool.Processes {
		proc := s.processes[process.TaskId]
		if proc == nil {
			continue
		}
		switch status := proc.loaded[modelKeyOf(deployment, version)]; {
		case status == nil:
		case status.Defect != "" && !slices.Contains(request.Accepted, version.Digest):
			problem = fmt.Sprintf("%s@%d was imported incorrectly: %s", version.Model, version.Version, status.Defect)
		case status.Error == "":
			ready++
		case status.UserCode && request.MayMove: // The process has refused the version; see newUserCode.
		case status.MemoryBytes == 0:
			problem = fmt.Sprintf("%s on %s: %s", describeProcess(process.TaskId), process.Node, status.Error)
		}
	}
	return ready, problem
}

func describeProcess(taskID string) string {
	id, err := taskid.Parse(taskID)
	if err != nil {
		return taskID
	}
	return taskid.DescribeSlot(id)
}

// maxCrashes is how many processes may crash while loading a version before the version is marked as failed. The limit
// protects other deployments that share the processes.
const maxCrashes = 3

// crashRecord counts the processes that exited while loading a version.
type crashRecord struct {
	count int
	last  *weirv1.Exit
	// memory is the size of the next dedicated process if the last one ran out of memory.
	memory uint64
}

// recordCrash counts the exit of a process against each awaited version that it was loading.
func (s *Manager) recordCrash(taskID string, exit *weirv1.Exit, pool *stateview.ServingPool) {
	proc := s.processes[taskID]
	if proc == nil {
		return
	}
	for _, name := range s.loading {
		for _, request := range s.loadRequests[name] {
			for _, version := range request.Awaited {
				if proc.isLoading(name, version) {
					record := crashRecord{count: s.crashes[modelKeyOf(name, version)].count + 1, last: exit}
					if exit.GetOutOfMemory() && request.Pool != route.Shared {
						record.memory = 2 * pool.Resources.GetMemoryBytes()
					}
					s.crashes[modelKeyOf(name, version)] = record
				}
			}
		}
	}
}

// poolSize is a proposed resize of a pool.
type poolSize struct {
	*weirv1.PoolSize
	// dedicated is the fallback if the resize is rejected: a dedicated pool for the deployment.
	dedicated *weirv1.PoolSize
	// failure is the outcome to commit if the fallback is rejected too.
	failure *weirv1.Serving
	// need is set if the version has a large embedding table, which more shards would divide.
	need *stateview.ShardNeed
}

// sizes returns the resizes that pools need.
func (s *Manager) sizes(needed int) (sizes []poolSize) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if shared := s.pools[route.Shared]; needed > 0 || shared != nil {
		if shared == nil || shared.Desired != needed {
			sizes = append(sizes, poolSize{PoolSize: &weirv1.PoolSize{Pool: route.Shared, Processes: uint32(needed)}})
		}
	}
	grown := make(map[string]bool)
	for _, name := range s.loading {
		for _, request := range s.loadRequests[name] {
			pool := s.pools[request.Pool]
			if pool == nil || grown[request.Pool] {
				continue
			}
			if size, needsResize := s.growAfterCrash(name, request, pool); needsResize {
				grown[request.Pool] = true
				sizes = append(sizes, size)
				continue
			}
			for _, process := range pool.Processes {
				if size, needsResize := s.grow(name, request, pool, process); needsResize && !grown[request.Pool] {
					grown[request.Pool] = true
					sizes = append(sizes, size)
				}
			}
		}
	}
	return sizes
}

// grow returns the resize for a process that has reported too little memory for an awaited version.
func (s *Manager) grow(
	deployment string, request stateview.LoadRequest, pool *stateview.ServingPool, process *weirv1.ServingProcess,
) (size poolSize, needsResize bool) {
	proc := s.processes[process.TaskId]
	if proc == nil {
		return size, false
	}
	for _, version := range request.Needed() {
		status := proc.loaded[modelKeyOf(deployment, version)]
		if status == nil || status.Error == "" || status.MemoryBytes == 0 {
			continue
		}
		memory := memoryFor(proc.usedMemory() + status.MemoryBytes)
		if memory <= pool.Resources.GetMemoryBytes() {
			continue // already resized; the process will retry
		}
		size.PoolSize = &weirv1.PoolSize{Pool: request.Pool, Processes: uint32(pool.Desired), Resources: withMemory(pool.Resources, memory)}
		if request.Pool == route.Shared {
			size.dedicated = &weirv1.PoolSize{Pool: route.DedicatedPool(deployment), Resources: withMemory(nil, memoryFor(status.MemoryBytes))}
			if status.MemoryBytes > maxSharedModel {
				size.PoolSize, size.dedicated = size.dedicated, nil
			}
		}
		if status.TableBytes > 0 {
			size.need = shardNeed(deployment, version, status, proc.usedMemory(), request.Pool == route.Shared)
		}
		if version == request.Candidate {
			version = request.Awaited[0] // The move fails, and the rollout continues where it is.
		}
		size.failure = outcomeOf(deployment, request, version, fmt.Sprintf(
			"%s; %s does not have enough free memory for a %d MiB process", status.Error, process.Node, memory>>20))
		return size, true
	}
	return size, false
}

// growAfterCrash returns the resize for a pool whose process ran out of memory while loading a version. The memory use
// of third-party runtimes is not known in advance.
func (s *Manager) growAfterCrash(deployment string, request stateview.LoadRequest, pool *stateview.ServingPool) (size poolSize, needsResize bool) {
	for _, version := range request.Awaited {
		d := s.crashes[modelKeyOf(deployment, version)]
		if d.count >= maxCrashes || d.memory <= pool.Resources.GetMemoryBytes() {
			continue
		}
		size.PoolSize = &weirv1.PoolSize{Pool: request.Pool, Processes: uint32(pool.Desired), Resources: withMemory(pool.Resources, d.memory)}
		size.failure = outcomeOf(deployment, request, version, fmt.Sprintf(
			"a process that was loading the model %s; its node does not have enough free memory for a %d MiB process",
			wording.Plain.Exit(d.last), d.memory>>20))
		return size, true
	}
	return size, false
}

func withMemory(r *weirv1.Resources, memory uint64) *weirv1.Resources {
	return &weirv1.Resources{CpuMillis: r.GetCpuMillis(), MemoryBytes: memory, Gpus: r.GetGpus(), Devices: r.GetDevices()}
}

const (
	// maxSharedModel is the size in bytes of the largest model that the shared pool accepts.
	maxSharedModel = 1 << 30
	// processMemory is the memory overhead of a process, apart from its models.
	processMemory = 64 << 20
	memoryUnit    = 64 << 20
)

// memoryFor returns the memory reservation of a process whose models use this many bytes. It adds the overhead and 25%
// for requests and loading, and rounds up to memoryUnit.
func memoryFor(models uint64) uint64 {
	return (models + models/4 + processMemory + memoryUnit - 1) / memoryUnit * memoryUnit
}

// modelMemory returns the memory available to models and requests under a reservation, or 0 if there is none.
func modelMemory(r *weirv1.Resources) uint64 {
	if r.GetMemoryBytes() == 0 {
		return 0
	}
	return max(r.MemoryBytes, 2*processMemory) - processMemory
}

// process tracks one serving process: its desired models, the changes not sent yet, and its reported statuses.
type process struct {
	desired map[string][]*weirv1.ServedVersion // by deployment
	// measures holds the request metrics to compute, for the few deployments that have any.
	measures map[string]*weirv1.Measures
	memory   uint64 // memory limit for models
	// peers are the processes of its pool, and taskID its own id. They are set only in a sharded pool.
	peers  []*weirv1.ServingProcess
	taskID string
	// unsent holds the deployments whose changes have not been sent. If needsFullSync is set, all must be sent.
	unsent        map[string]bool
	needsFullSync bool
	loaded        map[modelKey]*weirv1.HeldStatus
	// streams counts its streams to this leader, briefly two during a reconnect. updates signals pending orders.
	streams int
	updates chan struct{}
	// disconnectedAt is when its last stream ended, or when this leader first learned of the process.
	disconnectedAt time.Time
}

// modelKey identifies a version that a process loads for a deployment.
type modelKey struct {
	deployment string
	version    uint64
	digest     string
	shards     uint32
}

func newProcess() *process {
	return &process{
		desired: make(map[string][]*weirv1.ServedVersion), measures: make(map[string]*weirv1.Measures), unsent: make(map[string]bool), needsFullSync: true,
		loaded: make(map[modelKey]*weirv1.HeldStatus), updates: make(chan struct{}, 1), disconnectedAt: time.Now(),
	}
}

// setDesired sets the versions and request metrics of a deployment on the process. No versions means unload.
func (proc *process) setDesired(deployment string, versions []*weirv1.ServedVersion, measures *weirv1.Measures) {
	equal := func(a, b *weirv1.ServedVersion) bool { return proto.Equal(a, b) }
	if proto.Equal(proc.measures[deployment], measures) && slices.EqualFunc(proc.desired[deployment], versions, equal) {
		return
	}
	for _, version := range proc.desired[deployment] { // Drop the status of removed versions; a reload reports it again.
		if !slices.ContainsFunc(versions, func(v *weirv1.ServedVersion) bool { return proto.Equal(v, version) }) {
			delete(proc.loaded, modelKeyOf(deployment, version))
		}
	}
	proc.desired[deployment] = versions
	if len(versions) == 0 {
		delete(proc.desired, deployment)
	}
	proc.measures[deployment] = measures
	if measures == nil {
		delete(proc.measures, deployment)
	}
	proc.unsent[deployment] = true
	wait.Notify(proc.updates)
}

func (proc *process) resize(memory uint64) {
	if proc.memory != memory {
		proc.memory = memory
		wait.Notify(proc.updates)
	}
}

// maxHeldModels is the maximum number of deployments in one order.
const maxHeldModels = 5000

// orders returns the pending messages for the process and marks them as sent.
func (proc *process) orders() (orders []*weirv1.TaskOrder) {
	names := slices.Sorted(maps.Keys(proc.unsent))
	if proc.needsFullSync {
		names = slices.Sorted(maps.Keys(proc.desired))
	}
	for first := true; first || len(names) > 0; first = false {
		order := &weirv1.HeldModels{OnlyChanges: !proc.needsFullSync || !first, MemoryBytes: proc.memory, Peers: proc.peers, TaskId: proc.taskID}
		for _, name := range names[:min(maxHeldModels, len(names))] {
			if versions := proc.desired[name]; versions != nil {
				order.Models = append(order.Models, &weirv1.HeldModel{Deployment: name, Versions: versions, Measures: proc.measures[name]})
			} else {
				order.Gone = append(order.Gone, name)
			}
		}
		names = names[min(maxHeldModels, len(names)):]
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Held{Held: order}})
	}
	proc.needsFullSync = false
	clear(proc.unsent)
	return orders
}

// recordStatuses records load statuses, ignoring versions that are no longer desired.
func (proc *process) recordStatuses(statuses []*weirv1.HeldStatus) {
	for _, status := range statuses {
		for _, version := range proc.desired[status.GetDeployment()] {
			digestMatches := version.Digest == status.Digest || version.Digest == "" || status.Digest == ""
			if version.Version == status.Version && version.Shards == status.Shards && digestMatches {
				proc.loaded[modelKeyOf(status.Deployment, version)] = status
			}
		}
	}
}

// isLoading reports whether a version is desired and the process has not reported its status yet.
func (proc *process) isLoading(deployment string, version *weirv1.ServedVersion) bool {
	desired := slices.ContainsFunc(proc.desired[deployment], func(v *weirv1.ServedVersion) bool { return proto.Equal(v, version) })
	return desired && proc.loaded[modelKeyOf(deployment, version)] == nil
}

func modelKeyOf(deployment string, v *weirv1.ServedVersion) modelKey {
	return modelKey{deployment, v.GetVersion(), v.GetDigest(), v.GetShards()}
}

// usedMemory returns the total size of the loaded models.
func (proc *process) usedMemory() (bytes uint64) {
	counted := make(map[modelKey]bool) // One version may serve several deployments.
	for key, status := range proc.loaded {
		if content := (modelKey{digest: key.digest, shards: key.shards}); status.Error == "" && !counted[content] {
			counted[content] = key.digest != ""
			bytes += status.MemoryBytes
		}
	}
	return bytes
}
