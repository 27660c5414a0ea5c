package state

import (
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Run records are kept indefinitely, but their logs and checkpoints expire. To avoid a flag per run, the state stores a
// time up to which files have been deleted, and a list of the exempt runs before it.

// Expiry returns the time before which the files of finished runs have been deleted, and the ids of the exempt runs.
func (m *Machine) Expiry() (until time.Time, spared []string) {
	if sweptUntil := m.state.Archive.GetSweptUntil(); sweptUntil != nil {
		until = sweptUntil.AsTime()
	}
	return until, slices.Clone(m.state.Archive.GetSpared())
}

// isExpired reports whether the files of a run have been deleted.
func (m *Machine) isExpired(run *weirv1.Run) bool {
	until, spared := m.Expiry()
	return run.EndedAt != nil && run.EndedAt.AsTime().Before(until) && !slices.Contains(spared, run.Id)
}

// EndedBetween returns the ids of the runs in the state that finished at or after from and before until.
func (m *Machine) EndedBetween(from, until time.Time) (ids []string) {
	for _, run := range m.visibleRuns() {
		if run.EndedAt != nil && !run.EndedAt.AsTime().Before(from) && run.EndedAt.AsTime().Before(until) {
			ids = append(ids, run.Id)
		}
	}
	return ids
}

// NeedsFiles reports whether the files of a run must be kept. That is the case if the run or its parent is unfinished,
// if KeepsCheckpoint holds for a model that it produced, if a deployment follows one of its training jobs, or if an
// unfinished run references its checkpoints.
func (m *Machine) NeedsFiles(id string) bool {
	if run := m.run(id); run != nil {
		if !workflow.RunEnded(run.State) {
			return true
		}
		if parent, _, _ := m.childSlot(run.Parent); parent != nil && !workflow.RunEnded(parent.State) {
			return true
		}
	}
	for _, version := range m.state.Models {
		if version.RunId == id && m.KeepsCheckpoint(version) {
			return true
		}
	}
	for o := range m.currentIndex().followers {
		if strings.HasPrefix(o.deployment.Settings.GetTraining(), id+"/") {
			return true
		}
	}
	dir := "checkpoints/" + id + "/"
	for _, run := range m.state.Runs {
		if !workflow.RunEnded(run.State) && slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool {
			return strings.Contains(step.Config, dir) || slices.ContainsFunc(slices.Collect(maps.Values(step.Outputs)), func(value string) bool { return strings.Contains(value, dir) })
		}) {
			return true
		}
	}
	return false
}

// KeepsCheckpoint reports whether a model version keeps its checkpoint from expiring: it is the newest, has an alias
// or is in use.
func (m *Machine) KeepsCheckpoint(version *weirv1.ModelVersion) bool {
	return version.Version == m.newestModel(version.Model) || m.InUse(KindModel, version.Model, version.Version) != ""
}

// expire advances the expiry time, and drops the records of the deleted checkpoints.
func (c change) expire(expiry *weirv1.Expiry) error {
	archive := c.archive()
	if until := expiry.GetUntil(); until.AsTime().After(archive.SweptUntil.AsTime()) {
		archive.SweptUntil = timestamppb.New(until.AsTime())
	}
	archive.Spared = expiry.Spared
	deleted := make(map[string]bool)
	for _, run := range c.state.Runs {
		if workflow.RunEnded(run.State) && c.isExpired(run) {
			deleted[run.Id] = c.dropCheckpointsOf(run)
		}
	}
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(checkpoint *weirv1.Checkpoint) bool {
		id, _, _ := strings.Cut(checkpoint.Training, "/")
		return deleted[id]
	})
	return nil
}

// dropCheckpointsOf clears the checkpoints from which the steps of a run would resume, and reports whether there were
// any.
func (c change) dropCheckpointsOf(run *weirv1.Run) (dropped bool) {
	for _, step := range run.Steps {
		dropped = dropped || step.Checkpoint != nil
		step.Checkpoint = nil
	}
	if dropped {
		c.touch(run)
	}
	return dropped
}
