package routing

import (
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// withMoves returns an entry with the given outcomes, plus any changes that move models to other processes.
func (s *Manager) withMoves(outcomes []*weirv1.Serving) *weirv1.Servings {
	return &weirv1.Servings{Outcomes: outcomes, UserCode: s.newUserCode(), Successors: s.readySuccessors()}
}

// newUserCode returns the deployments in which a process has found user code that the state does not record yet (DI1).
func (s *Manager) newUserCode() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.userCode, func(name string, _ bool) bool {
		requests := s.loadRequests[name]
		return len(requests) == 0 || requests[0].HasUserCode
	})
	if !s.routes.current.GetDoors().GetPoolSecrets() { // The cluster does not isolate deployments.
		return nil
	}
	return slices.Sorted(maps.Keys(s.userCode))
}

// readySuccessors returns the serving tasks that can now take over from the leaving tasks of their slots (RT9).
func (s *Manager) readySuccessors() (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.handovers {
		pool := s.pools[name]
		if pool == nil || pool.AfterHandover == nil {
			delete(s.handovers, name)
			continue
		}
		for i, successor := range pool.AfterHandover.Processes {
			leaving := pool.Processes[i]
			if successor.TaskId != leaving.TaskId && s.process(successor.TaskId).canReplace(s.process(leaving.TaskId)) {
				ids = append(ids, successor.TaskId)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// reconnectTime is how long a process without a stream still counts as alive. All streams end when the leader changes.
const reconnectTime = 30 * time.Second

// hasHandovers reports whether a successor is waiting to take over.
func (s *Manager) hasHandovers() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.handovers) > 0
}

// canReplace reports whether the process has tried to load all its models, and has not failed to load any model that the
// leaving process may be serving.
func (proc *process) canReplace(leaving *process) bool {
	isAlive := leaving.streams > 0 || time.Since(leaving.disconnectedAt) < reconnectTime
	for deployment, versions := range proc.desired {
		for _, version := range versions {
			key := modelKeyOf(deployment, version)
			status := proc.loaded[key]
			mayBeServed := isAlive && leaving.loaded[key].GetError() == ""
			if status == nil || (status.Error != "" && mayBeServed) {
				return false
			}
		}
	}
	return true
}
