package fsm

import (
	"maps"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// ServingChanges accumulates the state changes that affect serving, from which package routing updates its table.
type ServingChanges struct {
	mu *sync.Mutex // guards the fields below
	// All is set if everything may have changed.
	All                        bool
	Access                     bool // access rules changed
	Deployments, Models, Pools map[string]bool
	// Exits holds the exit status of serving processes, by task id.
	Exits map[string]*weirv1.Exit
}

// FollowServing returns a new accumulator with All set. Any previous one stops receiving changes.
func (s *Store) FollowServing() *ServingChanges {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = &ServingChanges{mu: new(sync.Mutex)}
	s.serving.invalidate()
	return s.serving
}

// invalidate discards the accumulated changes and sets All.
func (c *ServingChanges) invalidate() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reset()
	c.All = true
}

func (c *ServingChanges) reset() {
	c.All, c.Access, c.Exits = false, false, make(map[string]*weirv1.Exit)
	c.Deployments = make(map[string]bool)
	c.Models = make(map[string]bool)
	c.Pools = make(map[string]bool)
}

// Add records the changes and events of one entry. It does nothing on a nil receiver.
func (c *ServingChanges) Add(changes state.Changes, events []state.RunEvent) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.All {
		return
	}
	c.Access = c.Access || changes.Access
	maps.Copy(c.Deployments, changes.Deployments)
	maps.Copy(c.Pools, changes.Pools)
	for _, event := range events {
		if event.Event.GetExit() != nil && stateview.IsServing(event.Event.TaskId) {
			c.Exits[event.Event.TaskId] = event.Event.Exit
		}
	}
	for _, name := range changes.Models {
		c.Models[name] = true
	}
}

// Take returns and clears the changes since the last call.
func (c *ServingChanges) Take() ServingChanges {
	c.mu.Lock()
	defer c.mu.Unlock()
	changes := ServingChanges{All: c.All, Access: c.Access, Deployments: c.Deployments, Models: c.Models, Pools: c.Pools, Exits: c.Exits}
	c.reset()
	return changes
}
