// Package routing decides which serving process loads which model version, sizes the pools of those processes, and builds
// the routing table that gateways receive.
//
// Manager derives all of this from the state and from the processes' reports, so a new leader rebuilds it. Manager.Run
// alone commits entries; the streams of agents and tasks call the other methods concurrently. Package rollout decides
// which versions a deployment should serve.
package routing

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/routesync"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/proto"
)

// Manager holds the leader's in-memory serving state: the routing table, and the desired and loaded models of each
// serving process. A new leader has rebuilt it once the processes have reconnected.
type Manager struct {
	term  *leader.Term
	store *fsm.Store
	// wake wakes Run, for example after a status report.
	wake chan struct{}
	// gateways tracks which routing table each gateway uses.
	gateways *routesync.Tracker

	mu     sync.Mutex // guards the fields below
	routes routeTable
	pools  map[string]*stateview.ServingPool // by name
	// loadRequests has the load requests of each deployment, and assigned has the task ids of the processes that serve
	// them.
	loadRequests map[string][]stateview.LoadRequest
	assigned     map[string][]string
	processes    map[string]*process      // by task id
	changedPools map[string]bool          // pools whose processes have changed, for rebalance
	handovers    map[string]bool          // pools in which a successor has joined
	userCode     map[string]bool          // deployments for which a process has reported user code
	loading      []string                 // deployments that wait for a version to load
	crashes      map[modelKey]crashRecord // see recordCrash
	initialized  bool                     // all deployments have been placed once
	access       *weirv1.Doors            // the rules that serving processes last received
	lastRequest  time.Time                // latest request for a version without a deployment
	overflow     overflow
}

// New returns a manager that has no routes until Run has read the state.
func New(t *leader.Term, store *fsm.Store) *Manager {
	return &Manager{
		term: t, store: store, wake: make(chan struct{}, 1), routes: newRouteTable(), pools: make(map[string]*stateview.ServingPool),
		loadRequests: make(map[string][]stateview.LoadRequest), assigned: make(map[string][]string), processes: make(map[string]*process),
		changedPools: make(map[string]bool), crashes: make(map[modelKey]crashRecord), gateways: routesync.New(),
		handovers: make(map[string]bool), userCode: make(map[string]bool),
	}
}

// ConnectGateway starts tracking which routing table the gateway of a node uses.
func (s *Manager) ConnectGateway(node string) *routesync.Gateway { return s.gateways.Connect(node) }

// Run follows the state until ctx is canceled. It resizes pools, and commits the outcome once a version has loaded or
// failed.
func (s *Manager) Run(ctx context.Context) {
	changes := s.store.FollowServing()
	defer s.store.FollowServing() // Detach changes; the next term starts from scratch.
	for ctx.Err() == nil {
		start := time.Now()
		var needed int
		changed := s.term.Watch(fsm.TopicServing, func(m *state.Machine) {
			s.applyChanges(m, changes.Take())
			needed = m.MinSharedPoolSize()
		})
		if s.accessChanged() {
			s.term.ReconnectStreams() // Processes receive the rules in the first message of a stream.
		}
		s.rebalance()
		wakeAt := time.Time{}
		if needed == 0 {
			wakeAt = s.idleAt()
			if wakeAt.After(start) {
				needed = 1
			} else {
				wakeAt = time.Time{}
			}
		}
		if err := s.decide(ctx, needed); err != nil {
			s.term.Logger().Debug("serving: entry rejected", "error", err)
			wakeAt = start.Add(time.Second)
		}
		if next := s.sizeOverflow(ctx, start); !next.IsZero() {
			wakeAt = next
		}
		if s.hasHandovers() { // No event marks the end of reconnectTime.
			wakeAt = start.Add(time.Second)
		}
		elapsed := time.Since(start)
		s.wait(ctx, changed, wakeAt)
		wait.Throttle(ctx, start, elapsed)
	}
}

// accessChanged reports whether the access rules of serving processes have changed since the last call.
func (s *Manager) accessChanged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	policy := s.routes.current.GetDoors()
	if policy == nil {
		return false
	}
	prev := s.access
	s.access = &weirv1.Doors{Closed: policy.Closed, OneTeam: policy.OneTeam, Secrets: policy.Secrets, PoolSecrets: policy.PoolSecrets}
	return prev != nil && !proto.Equal(prev, s.access)
}

// wait blocks until the state changes, a process reports, the deadline passes or ctx is canceled.
func (s *Manager) wait(ctx context.Context, changed <-chan struct{}, deadline time.Time) {
	var timeout <-chan time.Time
	if !deadline.IsZero() {
		timeout = time.After(time.Until(deadline))
	}
	select {
	case <-changed:
	case <-s.wake:
	case <-timeout:
	case <-ctx.Done():
	}
}

// applyChanges updates the pools, placements and routing table from state changes.
func (s *Manager) applyChanges(m *state.Machine, changes fsm.ServingChanges) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if changes.All {
		changes.Deployments, changes.Models, changes.Pools = setOf(stateview.DeploymentNames(m)), setOf(m.ModelNames()), setOf(stateview.PoolNames(m))
	}
	part := &weirv1.Routes{Index: m.Index(), Gone: new(weirv1.RoutesGone)}
	if changes.All || changes.Access {
		part.Doors = AccessRules(m, s.term.Keyring().ServingSecrets(), time.Now())
	}
	for name := range changes.Deployments {
		changes.Pools[route.DedicatedPool(name)] = true
		if m.IsolatesDeployments() {
			changes.Pools[route.PendingPool(name)] = true
		}
	}
	changes.Pools[route.Overflow] = true // It appears when the last node is upgraded.
	for name := range changes.Pools {
		prev, current := s.pools[name], stateview.PoolOf(m, name)
		if current == nil {
			delete(s.pools, name)
		} else {
			s.pools[name] = current
		}
		if prev.Equal(current) {
			continue
		}
		s.changedPools[name] = true
		for _, removed := range prev.Without(current) {
			s.recordCrash(removed, changes.Exits[removed], prev)
			if name == route.Overflow && changes.Exits[removed].GetOutOfMemory() {
				s.overflow.recordOutOfMemory(prev.Resources.GetMemoryBytes())
			}
		}
		if current != nil && current.AfterHandover != nil {
			s.handovers[name] = true
		}
		if !route.IsPending(name) {
			s.routes.put(part, name, current)
		}
	}
	for name := range changes.Models {
		s.routes.putModel(part, name, stateview.ServedModel(m, name))
	}
	for name := range changes.Deployments {
		served, _ := stateview.ServedOf(m, name)
		s.routes.putRoute(part, name, served.Route)
		s.loadRequests[name] = served.Loads
		if len(served.Loads) == 0 {
			delete(s.loadRequests, name)
		}
		if !changes.All {
			s.place(name)
		}
	}
	s.loading = m.Loading()
	if len(s.loading) == 0 {
		clear(s.crashes)
	}
	s.routes.add(part)
	s.gateways.Built(m.Index(), s.routes.current.GetIndex())
}

// gatewayWait bounds one call of AwaitGateways. It is below the time after which clients try another coordinator.
const gatewayWait = 3 * time.Second

// AwaitGateways waits until the connected gateways route according to the entry with this index, and it is known
// whether any of them responds. It returns the nodes whose gateways have not confirmed in time.
func (s *Manager) AwaitGateways(ctx context.Context, index uint64) []string {
	ctx, cancel := context.WithTimeout(ctx, gatewayWait)
	defer cancel()
	wait.Notify(s.wake) // The last entry may not affect serving, in which case nothing else wakes Run.
	if lagging := s.gateways.Await(ctx, index); len(lagging) > 0 {
		return lagging
	}
	return s.gateways.AwaitVerdict(ctx)
}

// Register adds a stream to a serving process that supports the framed protocol. updates is signaled whenever Orders
// has messages for it.
func (s *Manager) Register(taskID string) (updates <-chan struct{}, unregister func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	proc := s.process(taskID)
	proc.streams++
	proc.needsFullSync = true
	wait.Notify(proc.updates)
	return proc.updates, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		proc.streams--
		proc.disconnectedAt = time.Now()
	}
}

// Orders returns the pending messages that update the desired models of a process.
func (s *Manager) Orders(taskID string) []*weirv1.TaskOrder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if proc := s.processes[taskID]; proc != nil && s.initialized {
		return proc.orders()
	}
	return nil
}

// RecordStatuses records the load statuses that a process reports.
func (s *Manager) RecordStatuses(taskID string, statuses []*weirv1.HeldStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	proc := s.process(taskID)
	proc.recordStatuses(statuses)
	for _, status := range statuses {
		if status.GetUserCode() && proc.desired[status.Deployment] != nil {
			s.userCode[status.Deployment] = true
		}
	}
	wait.Notify(s.wake)
}

// RoutesAfter returns the updates to the table with this index, and a channel that is closed when there are more.
func (s *Manager) RoutesAfter(index uint64) (parts []*weirv1.Routes, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.routes.updatesAfter(index)
}

// FillReplicas adds to a deployment, for display, its processes, the version that each has ready, and the lost ones.
func (s *Manager) FillReplicas(d *weirv1.Deployment) {
	s.mu.Lock()
	shared := s.assigned[d.Name]
	s.mu.Unlock()
	deploy.ShowLosses(d, d.Losses)
	if d.Pool != "" {
		d.Tasks, d.ReadyVersions = nil, nil
		s.term.View(func(m *state.Machine) {
			deploy.ShowLosses(d, rules.CloneAll(sharedLosses(m, d, shared)))
			for _, id := range shared {
				if task := stateview.ServingTask(m, id); task != nil {
					d.Tasks = append(d.Tasks, task)
					d.ReadyVersions = append(d.ReadyVersions, 0)
				}
			}
		})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	current := modelKey{d.Name, d.Version, d.Digest, d.Shards}
	problem := ""
	for i, task := range d.Tasks {
		proc := s.processes[task.Id]
		if proc == nil || proc.loaded[current] == nil {
			continue
		}
		problem = proc.loaded[current].Error
		if problem == "" {
			d.ReadyVersions[i] = d.Version
		}
	}
	if !slices.Contains(d.ReadyVersions, d.Version) {
		d.Reason = cmp.Or(d.Reason, problem)
	}
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// idleTime is how long a process is kept after the last request for a version without a deployment.
const idleTime = 10 * time.Minute

// NoteRequests records requests for versions without a deployment. These are served too, so they need a process in the
// shared pool or the overflow pool.
func (s *Manager) NoteRequests(load *weirv1.ServingLoad, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if load.GetOverflow() != nil {
		s.overflow.recordLoad(load.Overflow, now)
		wait.Notify(s.wake)
	}
	for _, d := range load.GetDeployments() {
		if d.GetArrived()+uint64(d.GetWaiting()) == 0 || route.Route(s.routes.current, d.GetName()) != nil {
			continue
		}
		s.lastRequest = now
		if s.pools[route.Shared] == nil || len(s.pools[route.Shared].Processes) == 0 || s.pools[route.Overflow] == nil {
			wait.Notify(s.wake)
		}
	}
}

// idleAt returns when versions without a deployment stop needing a process.
func (s *Manager) idleAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastRequest.IsZero() {
		return s.lastRequest
	}
	return s.lastRequest.Add(idleTime)
}

// ReplicaCount is the desired and actual number of processes that have a model loaded.
type ReplicaCount struct{ Wanted, Ready int }

// maxCounted limits the cardinality of the replica metrics. With more deployments, only those that lack replicas are
// reported.
const maxCounted = 1000

// ReplicaCounts returns the replica counts by deployment name.
func (s *Manager) ReplicaCounts() map[string]ReplicaCount {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := make(map[string]ReplicaCount)
	for name, requests := range s.loadRequests {
		last := requests[len(requests)-1]
		version := route.Route(s.routes.current, name).GetVersion()
		if version == nil {
			version = last.Versions[0]
		}
		ready, _ := s.readiness(name, last, version)
		count := ReplicaCount{last.Processes, min(ready, last.Processes)}
		if len(s.loadRequests) > maxCounted && (count.Ready == count.Wanted || len(counts) >= maxCounted) {
			continue
		}
		counts[name] = count
	}
	return counts
}

// rebalance reassigns the models of changed pools to their current processes. That is slow with many models, so it runs
// outside the state lock.
func (s *Manager) rebalance() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.changedPools) == 0 && (s.initialized || s.routes.current == nil) {
		return
	}
	for name, requests := range s.loadRequests {
		if slices.ContainsFunc(requests, func(proc stateview.LoadRequest) bool { return s.changedPools[proc.Pool] }) {
			s.place(name)
		}
	}
	clear(s.changedPools)
	live := make(map[string]bool)
	for _, pool := range s.pools {
		for _, process := range slices.Concat(pool.Processes, pool.AfterHandover.GetProcesses()) {
			live[process.TaskId] = true
			s.process(process.TaskId).resize(modelMemory(pool.Resources))
			s.process(process.TaskId).setPeers(process.TaskId, pool.Pool)
		}
	}
	for id, proc := range s.processes {
		if !live[id] && proc.streams == 0 {
			delete(s.processes, id)
		}
		if !s.initialized {
			wait.Notify(proc.updates) // It waits for its first order, even an empty one.
		}
	}
	s.initialized = true
}

// place assigns the versions of a deployment to processes. The caller holds mu.
func (s *Manager) place(deployment string) {
	desired := make(map[string][]*weirv1.ServedVersion)
	var measures *weirv1.Measures
	for _, request := range s.loadRequests[deployment] {
		measures = request.Measures // the same for all
		pool := s.pools[request.Pool]
		if pool == nil {
			continue
		}
		holders := route.HoldersIn(deployment, request.Processes, pool.Pool)
		if pool.AfterHandover != nil {
			for _, process := range route.HoldersIn(deployment, request.Processes, pool.AfterHandover) {
				if !slices.Contains(holders, process) {
					holders = append(holders, process)
				}
			}
		}
		for _, process := range holders {
			desired[process.TaskId] = append(desired[process.TaskId], request.Versions...)
		}
	}
	for _, id := range s.assigned[deployment] {
		if desired[id] == nil {
			s.process(id).setDesired(deployment, nil, nil)
		}
	}
	assigned := make([]string, 0, len(desired))
	for id, versions := range desired {
		assigned = append(assigned, id)
		s.process(id).setDesired(deployment, versions, measures)
	}
	slices.Sort(assigned)
	s.assigned[deployment] = assigned
	if len(assigned) == 0 {
		delete(s.assigned, deployment)
	}
}

// process returns the record of a process, creating it if needed. The caller holds mu.
func (s *Manager) process(taskID string) *process {
	proc := s.processes[taskID]
	if proc == nil {
		proc = newProcess()
		s.processes[taskID] = proc
	}
	return proc
}
