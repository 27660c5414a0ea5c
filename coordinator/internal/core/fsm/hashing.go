package fsm

import "github.com/weir-ml/weir/state/snapshot"

// FrozenState is the state at the index of a HashState entry.
type FrozenState struct {
	*snapshot.Frozen
	Index uint64
}

// hashing passes frozen states from the apply path to the goroutine that hashes them.
type hashing struct {
	states chan FrozenState // nil until StatesToHash is called
	after  uint64
	last   uint64 // the index of the last HashState entry
}

// StatesToHash returns a channel with the state at each HashState entry after an index. A receiver that falls behind gets
// only the newest state. It may be called once.
func (s *Store) StatesToHash(after uint64) <-chan FrozenState {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hashing.states, s.hashing.after = make(chan FrozenState, 1), after
	return s.hashing.states
}

// LastHashIndex returns the index of the last HashState entry that was applied, or 0.
func (s *Store) LastHashIndex() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.hashing.last
}

// freezeForHashing handles a HashState entry. The caller holds mu.
func (s *Store) freezeForHashing(index uint64) {
	s.hashing.last = index
	if s.hashing.states == nil || index <= s.hashing.after {
		return
	}
	frozen, err := s.machine.Freeze()
	if err != nil {
		return // Raft's snapshots fail too, and log the error.
	}
	select {
	case <-s.hashing.states:
	default:
	}
	s.hashing.states <- FrozenState{frozen, index}
}
