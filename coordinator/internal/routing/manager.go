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

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/routesync"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/serve/route"
)

// Manager is what a leader has in memory of those who answer: the table of routes, which models each process shall hold, and which it has.
// It follows from the state and from what processes report, so a new leader has it again once they have joined.
type Manager struct {
	term  *leader.Term
	store *fsm.Store
	// reported has a token when a process has said something new.
	reported chan struct{}
	// gateways tracks which routing table each gateway uses.
	gateways *routesync.Tracker

	mu     sync.Mutex // guards the fields below
	routes routeTable
	pools  map[string]*state.ServingPool // by name
	// holds has the wishes for each deployment, and placed the processes that have them.
	holds       map[string][]state.Hold
	placed      map[string][]string
	processes   map[string]*process  // by task id
	moved       map[string]bool      // pools whose processes have changed, for rebalance
	loading     []string             // deployments for which something waits
	crashes     map[modelKey]crashes // see blame
	complete    bool                 // all wishes are known
	access      *weirv1.Doors        // as serving processes know them
	lastRequest time.Time            // when a version was asked last that is not deployed
}

// New returns a manager that has no routes until Run has read the state.
func New(t *leader.Term, store *fsm.Store) *Manager {
	return &Manager{
		term: t, store: store, reported: make(chan struct{}, 1), routes: newRouteTable(), pools: make(map[string]*state.ServingPool),
		holds: make(map[string][]state.Hold), placed: make(map[string][]string), processes: make(map[string]*process),
		moved: make(map[string]bool), crashes: make(map[modelKey]crashes), gateways: routesync.New(),
	}
}

// ConnectGateway starts tracking which routing table the gateway of a node uses.
func (s *Manager) ConnectGateway(node string) *routesync.Gateway { return s.gateways.Connect(node) }

// Run follows the state until ctx ends, and lets deployments go on whose processes are ready.
func (s *Manager) Run(ctx context.Context) {
	news := s.store.FollowServing()
	defer s.store.FollowServing() // whoever leads next begins anew
	for ctx.Err() == nil {
		began := time.Now()
		var has bool
		var needed int
		changed := s.term.Watch(fsm.TopicServing, func(m *state.Machine) {
			if has = m.Has(state.RulePools); has {
				s.applyChanges(m, news.Take())
				needed = m.Needed()
			}
		})
		if s.accessChanged() {
			s.term.ReconnectStreams() // Processes hear it with the first order of a stream.
		}
		s.rebalance()
		again := time.Time{}
		if has && needed == 0 {
			if again = s.idleAt(); again.After(began) {
				needed = 1
			} else {
				again = time.Time{}
			}
		}
		if has {
			if err := s.decide(ctx, needed); err != nil {
				s.term.Logger().Debug("serving: entry rejected", "error", err)
				again = began.Add(time.Second)
			}
		}
		took := time.Since(began)
		s.wait(ctx, changed, again)
		wait.Throttle(ctx, began, took)
	}
}

// accessChanged reports whether the rules for those who ask serving processes are others than at the last call.
func (s *Manager) accessChanged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	doors := s.routes.current.GetDoors()
	if doors == nil {
		return false
	}
	before := s.access
	s.access = &weirv1.Doors{Closed: doors.Closed, OneTeam: doors.OneTeam, Secrets: doors.Secrets}
	return before != nil && !proto.Equal(before, s.access)
}

// wait returns when there is something new, or at the time given.
func (s *Manager) wait(ctx context.Context, changed <-chan struct{}, until time.Time) {
	var alarm <-chan time.Time
	if !until.IsZero() {
		alarm = time.After(time.Until(until))
	}
	select {
	case <-changed:
	case <-s.reported:
	case <-alarm:
	case <-ctx.Done():
	}
}

// applyChanges takes in what entries have changed.
func (s *Manager) applyChanges(m *state.Machine, news fsm.ServingChanges) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if news.All {
		news.Deployments, news.Models, news.Pools = setOf(m.DeploymentNames()), setOf(m.ModelNames()), setOf(m.PoolNames())
	}
	part := &weirv1.Routes{Index: m.Index(), Gone: new(weirv1.RoutesGone)}
	if news.All || news.Access {
		part.Doors = AccessRules(m, s.term.Keyring().ServingSecrets(), time.Now())
	}
	for name := range news.Deployments {
		news.Pools[route.OwnPool(name)] = true
	}
	for name := range news.Pools {
		before, now := s.pools[name], m.Pool(name)
		if now == nil {
			delete(s.pools, name)
		} else {
			s.pools[name] = now
		}
		if before == nil && now == nil || before != nil && now != nil && proto.Equal(before.Pool, now.Pool) && proto.Equal(before.Resources, now.Resources) {
			continue
		}
		s.moved[name] = true
		for _, gone := range before.Without(now) {
			s.recordCrash(gone, news.Exits[gone], before)
		}
		s.routes.put(part, name, now)
	}
	for name := range news.Models {
		s.routes.putModel(part, name, m.ServedModel(name))
	}
	for name := range news.Deployments {
		served, _ := m.Served(name)
		s.routes.putRoute(part, name, served.Route)
		if s.holds[name] = served.Holds; len(served.Holds) == 0 {
			delete(s.holds, name)
		}
		if !news.All {
			s.place(name)
		}
	}
	if s.loading = m.Loading(); len(s.loading) == 0 {
		clear(s.crashes)
	}
	s.routes.add(part)
	s.gateways.Built(m.Index(), s.routes.current.GetIndex())
}

// gatewayWait bounds one call of AwaitGateways. It is below the time after which clients try another coordinator.
const gatewayWait = 3 * time.Second

// AwaitGateways waits until the connected gateways route according to the entry with this index. It returns the nodes
// whose gateways have not confirmed in time.
func (s *Manager) AwaitGateways(ctx context.Context, index uint64) []string {
	ctx, cancel := context.WithTimeout(ctx, gatewayWait)
	defer cancel()
	s.signal() // The last entry may not concern serving, in which case nothing else wakes run.
	return s.gateways.Await(ctx, index)
}

// Register begins a conversation with a process that takes frames. news has a token whenever orders has something for it.
func (s *Manager) Register(taskID string) (news <-chan struct{}, leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.process(taskID)
	h.streams++
	h.needsFullSync = true
	h.wake()
	return h.news, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		h.streams--
	}
}

// Orders returns what a process has to be told of what it shall hold.
func (s *Manager) Orders(taskID string) []*weirv1.TaskOrder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.processes[taskID]; h != nil && s.complete {
		return h.orders()
	}
	return nil
}

// RecordStatuses notes what a process says of the models that it has.
func (s *Manager) RecordStatuses(taskID string, statuses []*weirv1.HeldStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.process(taskID).recordStatuses(statuses)
	s.signal()
}

// RoutesAfter returns the parts that follow the table with an index, and a channel that is closed when there are more.
func (s *Manager) RoutesAfter(index uint64) (parts []*weirv1.Routes, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.routes.after(index)
}

// FillReplicas completes a deployment for people: which processes answer, and with which version.
func (s *Manager) FillReplicas(d *weirv1.Deployment) {
	s.mu.Lock()
	shared := s.placed[d.Name]
	s.mu.Unlock()
	if d.Pool != "" {
		d.Tasks, d.ReadyVersions = nil, nil
		s.term.View(func(m *state.Machine) {
			for _, id := range shared {
				if task := m.ServingTask(id); task != nil {
					d.Tasks, d.ReadyVersions = append(d.Tasks, task), append(d.ReadyVersions, 0)
				}
			}
		})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	answers, problem := modelKey{d.Name, d.Version, d.Digest}, ""
	for i, task := range d.Tasks {
		h := s.processes[task.Id]
		if h == nil || h.loaded[answers] == nil {
			continue
		}
		if problem = h.loaded[answers].Error; problem == "" {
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

// idleTime is how long a process stays for versions that are asked without a deployment.
const idleTime = 10 * time.Minute

// NoteRequests takes in which names gateways are asked for. Versions that are not deployed answer as well, so they need a process.
func (s *Manager) NoteRequests(load *weirv1.ServingLoad, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range load.GetDeployments() {
		if d.GetArrived()+uint64(d.GetWaiting()) == 0 || route.Route(s.routes.current, d.GetName()) != nil {
			continue
		}
		if s.lastRequest = now; s.pools[route.Shared] == nil || len(s.pools[route.Shared].Processes) == 0 {
			s.signal()
		}
	}
}

// idleAt returns when no process is needed any more for versions that are asked without a deployment.
func (s *Manager) idleAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastRequest.IsZero() {
		return s.lastRequest
	}
	return s.lastRequest.Add(idleTime)
}

// signal wakes the one who decides.
func (s *Manager) signal() {
	select {
	case s.reported <- struct{}{}:
	default:
	}
}

// ReplicaCount says how many processes shall have a model in memory, and how many do.
type ReplicaCount struct{ Wanted, Ready int }

// maxCounted is how many deployments have series of their own. Of more, those that lack processes have.
const maxCounted = 1000

// ReplicaCounts returns how many replicas deployments have, by name.
func (s *Manager) ReplicaCounts() map[string]ReplicaCount {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := make(map[string]ReplicaCount)
	for name, holds := range s.holds {
		last := holds[len(holds)-1]
		version := route.Route(s.routes.current, name).GetVersion()
		if version == nil {
			version = last.Versions[0]
		}
		ready, _ := s.readiness(name, last, version)
		count := ReplicaCount{last.Processes, min(ready, last.Processes)}
		if len(s.holds) > maxCounted && (count.Ready == count.Wanted || len(counts) >= maxCounted) {
			continue
		}
		counts[name] = count
	}
	return counts
}

// rebalance gives the models of pools that have changed to the processes that they have now. That takes a while with many models, and no entry
// has to wait for it.
func (s *Manager) rebalance() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.moved) == 0 && (s.complete || s.routes.current == nil) {
		return
	}
	for name, holds := range s.holds {
		if slices.ContainsFunc(holds, func(h state.Hold) bool { return s.moved[h.Pool] }) {
			s.place(name)
		}
	}
	clear(s.moved)
	living := make(map[string]bool)
	for _, pool := range s.pools {
		for _, process := range pool.Processes {
			living[process.TaskId] = true
			if process.Frames {
				s.process(process.TaskId).resize(modelMemory(pool.Resources))
			}
		}
	}
	for id, h := range s.processes {
		if !living[id] && h.streams == 0 {
			delete(s.processes, id)
		}
		if !s.complete {
			h.wake() // it waits to hear what it shall hold, be it nothing
		}
	}
	s.complete = true
}

// place says which processes shall hold the versions of a deployment. The caller holds mu, as in what follows.
func (s *Manager) place(deployment string) {
	wished := make(map[string][]*weirv1.ServedVersion)
	var measures *weirv1.Measures
	for _, hold := range s.holds[deployment] {
		measures = hold.Measures // All have the same.
		pool := s.pools[hold.Pool]
		if pool == nil {
			continue
		}
		for _, process := range route.Holders(deployment, hold.Processes, pool.Processes) {
			if process.Frames {
				wished[process.TaskId] = append(wished[process.TaskId], hold.Versions...)
			}
		}
	}
	for _, id := range s.placed[deployment] {
		if wished[id] == nil {
			s.process(id).setDesired(deployment, nil, nil)
		}
	}
	placed := make([]string, 0, len(wished))
	for id, versions := range wished {
		placed = append(placed, id)
		s.process(id).setDesired(deployment, versions, measures)
	}
	slices.Sort(placed)
	if s.placed[deployment] = placed; len(placed) == 0 {
		delete(s.placed, deployment)
	}
}

// process returns what is known of a process, and begins to.
func (s *Manager) process(taskID string) *process {
	h := s.processes[taskID]
	if h == nil {
		h = newProcess()
		s.processes[taskID] = h
	}
	return h
}
