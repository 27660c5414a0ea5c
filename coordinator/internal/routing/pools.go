package routing

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/serve/route"
)

// decide proposes what follows from the state and from what processes have said: versions that take the place of others, and the size of
// pools. needed is how many processes the largest deployment of the shared pool asks for.
func (s *Manager) decide(ctx context.Context, needed int) error {
	outcomes, sizes := s.outcomes(), s.sizes(needed)
	for _, size := range sizes {
		_, err := s.term.Execute(ctx, sizeEntry(size.PoolSize))
		if err != nil && size.dedicated != nil { // its node has no room for more
			_, err = s.term.Execute(ctx, sizeEntry(size.dedicated))
		}
		if err != nil {
			if size.failure == nil {
				return err
			}
			outcomes = append(outcomes, size.failure)
		}
	}
	if len(outcomes) == 0 {
		return nil
	}
	_, err := s.term.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Served{Served: &weirv1.Servings{Outcomes: outcomes}}})
	return err
}

func sizeEntry(size *weirv1.PoolSize) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_PoolSize{PoolSize: size}}
}

// outcomes returns what became of the versions for which something waits, as far as it is certain.
func (s *Manager) outcomes() (outcomes []*weirv1.Serving) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range s.loading {
		for _, hold := range s.holds[name] {
			for _, version := range hold.Awaited {
				ready, problem := s.readiness(name, hold, version)
				if ready >= hold.Processes || problem != "" {
					outcomes = append(outcomes, &weirv1.Serving{Deployment: name, Version: version.Version, Digest: version.Digest, Error: problem})
				}
			}
		}
	}
	return outcomes
}

// readiness returns how many processes of a pool have a version for a deployment, and why one of them cannot load it. Want of room is no
// such reason: see sizes.
func (s *Manager) readiness(deployment string, hold state.Hold, version *weirv1.ServedVersion) (ready int, problem string) {
	pool := s.pools[hold.Pool]
	if pool == nil {
		return 0, ""
	}
	if deaths := s.crashes[modelKeyOf(deployment, version)]; deaths.count >= maxCrashes {
		problem = fmt.Sprintf("%d serving processes exited while loading the model; the last one %s", deaths.count, state.DescribeExit(deaths.last))
	}
	for _, process := range pool.Processes {
		if !process.Frames {
			if pool.Answers[process.TaskId] == version.Version {
				ready++
			}
			continue
		}
		h := s.processes[process.TaskId]
		if h == nil {
			continue
		}
		switch status := h.loaded[modelKeyOf(deployment, version)]; {
		case status == nil:
		case status.Error == "":
			ready++
		case status.MemoryBytes == 0:
			problem = fmt.Sprintf("%s on %s: %s", describeProcess(process.TaskId), process.Node, status.Error)
		}
	}
	return ready, problem
}

func describeProcess(taskID string) string {
	id, err := state.ParseTaskID(taskID)
	if err != nil {
		return taskID
	}
	return fmt.Sprintf("%s %d", state.RoleName(id.Role), id.Index)
}

// maxCrashes is how many processes may end while they load a version. It must not take those with it that answer for others.
const maxCrashes = 3

// crashes are those of processes that were loading a version.
type crashes struct {
	count int
	last  *weirv1.Exit
	// memory is what the next process of a deployment of its own shall have, if the last one had too little.
	memory uint64
}

// recordCrash notes for which versions something waited that a process of a pool was loading when it ended.
func (s *Manager) recordCrash(taskID string, exit *weirv1.Exit, pool *state.ServingPool) {
	h := s.processes[taskID]
	if h == nil {
		return
	}
	for _, name := range s.loading {
		for _, hold := range s.holds[name] {
			for _, version := range hold.Awaited {
				if h.lacks(name, version) {
					d := crashes{count: s.crashes[modelKeyOf(name, version)].count + 1, last: exit}
					if exit.GetOutOfMemory() && hold.Pool != route.Shared {
						d.memory = 2 * pool.Resources.GetMemoryBytes()
					}
					s.crashes[modelKeyOf(name, version)] = d
				}
			}
		}
	}
}

// poolSize is a new size of a pool.
type poolSize struct {
	*weirv1.PoolSize
	// dedicated gives the deployment that needs it processes of its own, if the size is refused.
	dedicated *weirv1.PoolSize
	// failure is what cannot be served if all is refused.
	failure *weirv1.Serving
}

// sizes returns the sizes that pools shall have, where they have another one.
func (s *Manager) sizes(needed int) (sizes []poolSize) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if shared := s.pools[route.Shared]; needed > 0 || shared != nil {
		if shared == nil || shared.Wished != needed {
			sizes = append(sizes, poolSize{PoolSize: &weirv1.PoolSize{Pool: route.Shared, Processes: uint32(needed)}})
		}
	}
	grown := make(map[string]bool)
	for _, name := range s.loading {
		for _, hold := range s.holds[name] {
			pool := s.pools[hold.Pool]
			if pool == nil || grown[hold.Pool] {
				continue
			}
			if size, lacks := s.growAfterCrash(name, hold, pool); lacks {
				grown[hold.Pool] = true
				sizes = append(sizes, size)
				continue
			}
			for _, process := range pool.Processes {
				if size, lacks := s.grow(name, hold, pool, process); lacks && !grown[hold.Pool] {
					grown[hold.Pool] = true
					sizes = append(sizes, size)
				}
			}
		}
	}
	return sizes
}

// grow returns the size that a process needs for the versions that a deployment waits for, if it has said that it lacks room.
func (s *Manager) grow(deployment string, hold state.Hold, pool *state.ServingPool, process *weirv1.ServingProcess) (size poolSize, lacks bool) {
	h := s.processes[process.TaskId]
	if h == nil {
		return size, false
	}
	for _, version := range hold.Awaited {
		status := h.loaded[modelKeyOf(deployment, version)]
		if status == nil || status.Error == "" || status.MemoryBytes == 0 {
			continue
		}
		memory := memoryFor(h.memoryOf() + status.MemoryBytes)
		if memory <= pool.Resources.GetMemoryBytes() {
			continue // it has grown, and tries again
		}
		size.PoolSize = &weirv1.PoolSize{Pool: hold.Pool, Processes: uint32(pool.Wished), Resources: resized(pool.Resources, memory)}
		if hold.Pool == route.Shared {
			size.dedicated = &weirv1.PoolSize{Pool: route.OwnPool(deployment), Resources: resized(nil, memoryFor(status.MemoryBytes))}
			if status.MemoryBytes > maxSharedModel {
				size.PoolSize, size.dedicated = size.dedicated, nil
			}
		}
		size.failure = &weirv1.Serving{Deployment: deployment, Version: version.Version, Digest: version.Digest, Error: fmt.Sprintf(
			"%s; %s does not have enough free memory for a %d MiB process", status.Error, process.Node, memory>>20)}
		return size, true
	}
	return size, false
}

// growAfterCrash returns the size that a pool needs whose process has ended for want of memory while it loaded a version. What other
// libraries take is not known before.
func (s *Manager) growAfterCrash(deployment string, hold state.Hold, pool *state.ServingPool) (size poolSize, lacks bool) {
	for _, version := range hold.Awaited {
		d := s.crashes[modelKeyOf(deployment, version)]
		if d.count >= maxCrashes || d.memory <= pool.Resources.GetMemoryBytes() {
			continue
		}
		size.PoolSize = &weirv1.PoolSize{Pool: hold.Pool, Processes: uint32(pool.Wished), Resources: resized(pool.Resources, d.memory)}
		size.failure = &weirv1.Serving{Deployment: deployment, Version: version.Version, Digest: version.Digest, Error: fmt.Sprintf(
			"a process that was loading the model %s; its node does not have enough free memory for a %d MiB process", state.DescribeExit(d.last), d.memory>>20)}
		return size, true
	}
	return size, false
}

func resized(r *weirv1.Resources, memory uint64) *weirv1.Resources {
	return &weirv1.Resources{CpuMillis: r.GetCpuMillis(), MemoryBytes: memory, Gpus: r.GetGpus(), Devices: r.GetDevices()}
}

const (
	// maxSharedModel is the largest model that shares a process with others.
	maxSharedModel = 1 << 30
	// processMemory is what a process takes beside its models.
	processMemory = 64 << 20
	memoryUnit    = 64 << 20
)

// memoryFor returns what a process keeps from others whose models take so much: a quarter more, for requests and for what is being
// loaded, in whole units.
func memoryFor(models uint64) uint64 {
	return (models + models/4 + processMemory + memoryUnit - 1) / memoryUnit * memoryUnit
}

// modelMemory returns what the models and requests of a process may take that keeps so much from others; 0 if that is not known.
func modelMemory(r *weirv1.Resources) uint64 {
	if r.GetMemoryBytes() == 0 {
		return 0
	}
	return max(r.MemoryBytes, 2*processMemory) - processMemory
}

// process is one process that answers: what it shall have in memory, what it has been told of that, and what it has.
type process struct {
	desired map[string][]*weirv1.ServedVersion // by deployment
	// measures are what it shall tell of the records of deployments; most have none.
	measures map[string]*weirv1.Measures
	memory   uint64 // what its models may take
	// unsent are the deployments whose wishes it does not know yet; whole is set if it knows none.
	unsent        map[string]bool
	needsFullSync bool
	loaded        map[modelKey]*weirv1.HeldStatus
	// streams is how many it has to this leader: for a moment there may be two. news has a token when there is something to tell.
	streams int
	news    chan struct{}
}

// modelKey names a version that a process has for a deployment.
type modelKey struct {
	deployment string
	version    uint64
	digest     string
}

func newProcess() *process {
	return &process{
		desired: make(map[string][]*weirv1.ServedVersion), measures: make(map[string]*weirv1.Measures), unsent: make(map[string]bool), needsFullSync: true,
		loaded: make(map[modelKey]*weirv1.HeldStatus), news: make(chan struct{}, 1),
	}
}

// setDesired changes what the process shall have for a deployment, nothing if there are no versions, and what it shall tell of the records.
func (h *process) setDesired(deployment string, versions []*weirv1.ServedVersion, measures *weirv1.Measures) {
	if proto.Equal(h.measures[deployment], measures) && slices.EqualFunc(h.desired[deployment], versions, func(a, b *weirv1.ServedVersion) bool { return proto.Equal(a, b) }) {
		return
	}
	for _, version := range h.desired[deployment] { // What was wished once is told anew if it is wished again.
		if !slices.ContainsFunc(versions, func(v *weirv1.ServedVersion) bool { return proto.Equal(v, version) }) {
			delete(h.loaded, modelKeyOf(deployment, version))
		}
	}
	if h.desired[deployment] = versions; len(versions) == 0 {
		delete(h.desired, deployment)
	}
	if h.measures[deployment] = measures; measures == nil {
		delete(h.measures, deployment)
	}
	h.unsent[deployment] = true
	h.wake()
}

func (h *process) resize(memory uint64) {
	if h.memory != memory {
		h.memory = memory
		h.wake()
	}
}

func (h *process) wake() {
	select {
	case h.news <- struct{}{}:
	default:
	}
}

// maxHeldModels is how many deployments go into one order.
const maxHeldModels = 5000

// orders returns what the process has to be told.
func (h *process) orders() (orders []*weirv1.TaskOrder) {
	names := make([]string, 0, len(h.unsent))
	for name := range h.unsent {
		names = append(names, name)
	}
	if h.needsFullSync {
		names = names[:0]
		for name := range h.desired {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for first := true; first || len(names) > 0; first = false {
		order := &weirv1.HeldModels{OnlyChanges: !h.needsFullSync || !first, MemoryBytes: h.memory}
		for _, name := range names[:min(maxHeldModels, len(names))] {
			if versions := h.desired[name]; versions != nil {
				order.Models = append(order.Models, &weirv1.HeldModel{Deployment: name, Versions: versions, Measures: h.measures[name]})
			} else {
				order.Gone = append(order.Gone, name)
			}
		}
		names = names[min(maxHeldModels, len(names)):]
		orders = append(orders, &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Held{Held: order}})
	}
	h.needsFullSync = false
	clear(h.unsent)
	return orders
}

// recordStatuses notes what the process says of what it has. What is not wished any more does not count.
func (h *process) recordStatuses(statuses []*weirv1.HeldStatus) {
	for _, status := range statuses {
		for _, version := range h.desired[status.GetDeployment()] {
			if version.Version == status.Version && (version.Digest == status.Digest || version.Digest == "" || status.Digest == "") {
				h.loaded[modelKeyOf(status.Deployment, version)] = status
			}
		}
	}
}

// lacks reports whether the process shall have a version for a deployment, and has not said what became of it.
func (h *process) lacks(deployment string, version *weirv1.ServedVersion) bool {
	wished := slices.ContainsFunc(h.desired[deployment], func(v *weirv1.ServedVersion) bool { return proto.Equal(v, version) })
	return wished && h.loaded[modelKeyOf(deployment, version)] == nil
}

func modelKeyOf(deployment string, v *weirv1.ServedVersion) modelKey {
	return modelKey{deployment, v.GetVersion(), v.GetDigest()}
}

// memoryOf returns what the models of the process take.
func (h *process) memoryOf() (bytes uint64) {
	counted := make(map[string]bool) // one version may answer for several deployments
	for key, status := range h.loaded {
		if status.Error == "" && !counted[key.digest] {
			counted[key.digest] = key.digest != ""
			bytes += status.MemoryBytes
		}
	}
	return bytes
}
