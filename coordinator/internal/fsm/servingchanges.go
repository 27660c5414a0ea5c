package fsm

import (
	"maps"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
)

// ServingChanges collects what entries change of those who answer, for the one who makes routes of it.
type ServingChanges struct {
	mu *sync.Mutex // guards the fields below
	// All is set if everything may have changed.
	All                        bool
	Access                     bool // other people may ask than before
	Deployments, Models, Pools map[string]bool
	// Exits says how processes have ended, by task id.
	Exits map[string]*weirv1.Exit
}

// FollowServing returns what collects from now on; it begins with everything. Who followed before hears no more.
func (s *Store) FollowServing() *ServingChanges {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = &ServingChanges{mu: new(sync.Mutex)}
	s.serving.invalidate()
	return s.serving
}

// invalidate begins anew with everything.
func (n *ServingChanges) invalidate() {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reset()
	n.All = true
}

func (n *ServingChanges) reset() {
	n.All, n.Access, n.Exits = false, false, make(map[string]*weirv1.Exit)
	n.Deployments, n.Models, n.Pools = make(map[string]bool), make(map[string]bool), make(map[string]bool)
}

// Add records the changes and events of one entry. It does nothing on a nil receiver.
func (n *ServingChanges) Add(changes state.Changes, news []state.News) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.All {
		return
	}
	n.Access = n.Access || changes.Access
	maps.Copy(n.Deployments, changes.Deployments)
	maps.Copy(n.Pools, changes.Pools)
	for _, one := range news {
		if one.Event.GetExit() != nil && state.OfDeployment(one.Event.TaskId) {
			n.Exits[one.Event.TaskId] = one.Event.Exit
		}
	}
	for _, name := range changes.Models {
		n.Models[name] = true
	}
}

// Take returns what has come since the last call.
func (n *ServingChanges) Take() ServingChanges {
	n.mu.Lock()
	defer n.mu.Unlock()
	taken := ServingChanges{All: n.All, Access: n.Access, Deployments: n.Deployments, Models: n.Models, Pools: n.Pools, Exits: n.Exits}
	n.reset()
	return taken
}
