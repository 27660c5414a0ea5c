package fsm

import "github.com/weir-ml/weir/state"

// NoteClockJump wakes the watchers of every topic, although the state has not changed. Timers run on the monotonic clock, so
// a loop that waits for a wall time must set its timer again. The gateways may also lack tokens that appeared expired.
func (s *Store) NoteClockJump() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving.Add(state.Changes{Access: true}, nil)
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	s.wakeAll()
}
