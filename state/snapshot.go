package state

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/weir-ml/weir/state/snapshot"
)

// Freeze returns a snapshot of the state. It is fast even with many runs and deployments, which are copied on write.
// The caller must exclude readers during the call.
func (m *Machine) Freeze() (*snapshot.Frozen, error) {
	m.lookup.epoch++
	return snapshot.Freeze(m.state)
}

// Restore replaces the state with a snapshot. On error the state is unchanged.
func (m *Machine) Restore(r io.Reader) error {
	state, err := snapshot.Read(r)
	if err != nil {
		return fmt.Errorf("state: snapshot: %w", err)
	}
	if err := checkFormat("snapshot", state.Format); err != nil {
		return fmt.Errorf("state: %w", err)
	}
	if state.Format == 0 {
		return errors.New("state: corrupt snapshot: it has no format version")
	}
	m.state, m.lookup, m.jobs = state, newIndex(state), newJobIndex()
	m.revisions = make(map[string]uint64)
	m.awaitingChildren = make(map[string]bool)
	m.deadlines = make(map[string]time.Time)
	m.awaitingLeader = make(map[string]bool)
	m.inLine = make(map[string]bool)
	for _, run := range state.Runs {
		m.trackPending(run)
		m.jobs.add(run)
		m.revisions[run.Id] = state.Index
	}
	return nil
}
