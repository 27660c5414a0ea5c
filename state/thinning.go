package state

import (
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/retain"
)

// Unless an operator has set a retention period, an old run is only thinned: it loses its logs and its superseded checkpoints.

// Thinned is like Expiry, for the runs that have been thinned.
func (m *Machine) Thinned() (until time.Time, spared []string) {
	thinned := m.state.Archive.GetThinned()
	if thinned == nil {
		return until, nil
	}
	return thinned.Until.AsTime(), slices.Clone(thinned.Spared)
}

func (m *Machine) isThinned(run *weirv1.Run) bool {
	thinned := m.state.Archive.GetThinned()
	return thinned != nil && run.GetEndedAt() != nil && run.EndedAt.AsTime().Before(thinned.Until.AsTime()) && !slices.Contains(thinned.Spared, run.Id)
}

// Remaining returns those of a run's recorded checkpoints that thinning has left.
func (m *Machine) Remaining(run *weirv1.Run, checkpoints []*weirv1.Checkpoint) []*weirv1.Checkpoint {
	if !m.isThinned(run) {
		return checkpoints
	}
	return retain.Final(checkpoints)
}

// thin records how far runs have been thinned, and drops the records of the deleted checkpoints.
func (c change) thin(expiry *weirv1.Expiry) {
	c.archive().Thinned = expiry
	final := retain.Final(c.state.Checkpoints)
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(checkpoint *weirv1.Checkpoint) bool {
		id, _, _ := strings.Cut(checkpoint.Training, "/")
		return c.isThinned(c.run(id)) && !slices.Contains(final, checkpoint)
	})
}
