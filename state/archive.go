package state

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Finished runs move from the state to the archive in batches. The leader first writes their records to the blob store.
// It then proposes an entry that names the batch and drops the runs that are unchanged since. An entry that modifies an
// archived run carries the run's record and restores it to the state.

const (
	// keepFinishedRuns and keepFinishedBytes limit the newest finished runs that stay in the state, because users view
	// those most often.
	keepFinishedRuns  = 100
	keepFinishedBytes = 8 << 20
	// A batch is written once it reaches batchRuns or batchBytes. It is capped at maxBatchRuns and maxBatchBytes.
	batchRuns, maxBatchRuns   = 100, 1000
	batchBytes, maxBatchBytes = 4 << 20, 32 << 20
	// archiveDelay is the minimum time that a finished run stays in the state, so that its watchers see it finish. The
	// delay applies to at most one batch of child runs, because a large loop can finish thousands per second.
	archiveDelay = 5 * time.Second
)

// ArchivableRuns returns the records for the next archive batch, oldest first, or nil if there are too few.
func (m *Machine) ArchivableRuns(now time.Time) []*weirv1.RunRecord {
	numKept, keptBytes := 0, 0
	var archivable []*weirv1.Run
	for _, run := range slices.Backward(m.state.Runs) {
		if !m.canArchive(run) {
			continue
		}
		size := proto.Size(run)
		numKept++
		if numKept <= keepFinishedRuns && keptBytes+size <= keepFinishedBytes {
			keptBytes += size
		} else if now.Sub(run.EndedAt.AsTime()) >= archiveDelay || (run.Parent != "" && run.Job == nil && numKept > maxBatchRuns) {
			archivable = append(archivable, run)
		}
	}
	slices.Reverse(archivable)
	bytes := 0
	for i, run := range archivable {
		bytes += proto.Size(run)
		if i == maxBatchRuns || (bytes > maxBatchBytes && i > 0) {
			archivable = archivable[:i]
			break
		}
	}
	if len(archivable) < batchRuns && bytes < batchBytes {
		return nil
	}
	records := make([]*weirv1.RunRecord, len(archivable))
	for i, run := range archivable {
		records[i] = &weirv1.RunRecord{Run: proto.CloneOf(run), Checkpoints: m.Checkpoints(run.Id)}
	}
	return records
}

// canArchive reports whether nothing in the state still depends on run.
func (m *Machine) canArchive(run *weirv1.Run) bool {
	if !batchjob.IsDone(run) || run.Unlearned {
		return false
	}
	if parent, _, _ := m.childSlot(run.Parent); parent != nil && !workflow.RunEnded(parent.State) {
		return false
	}
	// PossiblyIdle needs the run that created a deployment with the legacy reservation.
	return !slices.ContainsFunc(m.currentIndex().servers, func(o *owner) bool {
		return o.deployment.RunId == run.Id && o.deployment.Resources.GetCpuMillis() == deploy.LegacyCPUMillis
	})
}

// LastRunNumber returns the highest run number assigned so far.
func (m *Machine) LastRunNumber() uint64 { return m.state.LastRunNumber }

// Archive returns the number of archived batches and the digest of the last one.
func (m *Machine) Archive() (batches uint64, digest string) {
	return m.state.Archive.GetBatches(), m.state.Archive.GetDigest()
}

// MatchRuns returns the ids of at most two runs in the state that match name: an id, an id prefix, a number or "last".
// number is set if the match is definitive. "last" is the newest top-level run of user; a run without a user matches
// every user.
func (m *Machine) MatchRuns(name, user string) (ids []string, number uint64) {
	if run := m.run(name); run != nil {
		return []string{run.Id}, run.Number
	}
	for _, run := range slices.Backward(m.VisibleRuns()) {
		switch {
		case name == "last":
			if run.Parent != "" || (user != "" && run.User != "" && run.User != user) {
				continue
			}
			if run.Schedule == "" {
				return []string{run.Id}, run.Number
			}
			if ids == nil { // Fall back to a scheduled run if the user has submitted none.
				ids = []string{run.Id}
			}
		case strconv.FormatUint(run.Number, 10) == name:
			return []string{run.Id}, run.Number
		case len(ids) < 2 && strings.HasPrefix(run.Id, strings.ToUpper(name)):
			ids = append(ids, run.Id)
		}
	}
	return ids, 0
}

// archive returns the archive metadata for modification.
func (c change) archive() *weirv1.RunArchive {
	if c.state.Archive == nil {
		c.state.Archive = new(weirv1.RunArchive)
	}
	return c.state.Archive
}

// archiveRuns records a batch and drops its runs. A run that changed after its record was written stays, because the
// record is out of date.
func (c change) archiveRuns(departure *weirv1.Departure) error {
	archive := c.archive()
	if departure.GetBatch() != archive.Batches+1 || departure.Digest == "" {
		return fmt.Errorf("%w: batch %d of finished runs cannot follow batch %d", rules.ErrStale, departure.GetBatch(), archive.Batches)
	}
	archive.Batches, archive.Digest = departure.Batch, departure.Digest
	archived := make(map[string]bool)
	for _, departing := range departure.Runs {
		if run := c.run(departing.GetRunId()); run != nil && run.ChangedIndex == departing.ChangedIndex && c.canArchive(run) {
			archived[run.Id] = true
		}
	}
	c.dropRuns(archived)
	return nil
}

// dropRuns removes runs and their checkpoint records from the state.
func (c change) dropRuns(gone map[string]bool) {
	if len(gone) == 0 {
		return
	}
	c.removeRuns(gone)
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(checkpoint *weirv1.Checkpoint) bool {
		id, _, _ := strings.Cut(checkpoint.Training, "/")
		return gone[id]
	})
	for id := range gone {
		delete(c.revisions, id)
		delete(c.inLine, id)
	}
}

// unarchive restores an archived run to the state. The record is rejected if a batch was committed since it was read,
// because that batch may hold a newer record.
func (c change) unarchive(returning *weirv1.ReturningRun) error {
	run := returning.GetRecord().GetRun()
	if run == nil || c.run(run.Id) != nil {
		return nil
	}
	if returning.Batch != c.state.Archive.GetBatches() {
		return fmt.Errorf("%w: the archived record of run %s may have changed", rules.ErrStale, run.Id)
	}
	if _, found := c.runIndex(run.Number); found || run.Id == "" || !workflow.RunEnded(run.State) {
		return fmt.Errorf("%w: run %q cannot be restored from the archive", rules.ErrInvalid, run.Id)
	}
	c.addRun(run)
	if c.isExpired(run) {
		c.dropCheckpointsOf(run)
	} else {
		c.state.Checkpoints = append(c.state.Checkpoints, c.Remaining(run, returning.Record.Checkpoints)...)
	}
	c.touch(run)
	return nil
}

// touch records that the current entry has modified run.
func (c change) touch(run *weirv1.Run) {
	c.revisions[run.Id] = c.index
	c.markDirty(run)
	if c.Has(rules.Archive) {
		run.ChangedIndex = c.index
	}
}

// Run records are kept indefinitely, but their logs and checkpoints expire. To avoid a flag per run, the state stores a
// time up to which files have been deleted, and a list of the earlier runs that are exempt.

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

// NeedsFiles reports whether the files of a run must be kept. That is the case if the run or its parent is unfinished,
// if KeepsCheckpoint holds for a model that it produced, if a deployment follows one of its training jobs, or if an
// unfinished run references its checkpoints.
func (m *Machine) NeedsFiles(id string) bool {
	keeps := func(version *weirv1.ModelVersion) bool { return version.RunId == id && m.KeepsCheckpoint(version) }
	return slices.ContainsFunc(m.state.Models, keeps) || m.IsActivelyUsed(id)
}

// IsActivelyUsed is like NeedsFiles, but ignores the models of the run.
func (m *Machine) IsActivelyUsed(id string) bool {
	if run := m.run(id); run != nil {
		if !workflow.RunEnded(run.State) {
			return true
		}
		if parent, _, _ := m.childSlot(run.Parent); parent != nil && !workflow.RunEnded(parent.State) {
			return true
		}
	}
	for o := range m.currentIndex().followers {
		if strings.HasPrefix(o.deployment.Settings.GetTraining(), id+"/") {
			return true
		}
	}
	dir := "checkpoints/" + id + "/"
	isInDir := func(value string) bool { return strings.Contains(value, dir) }
	usesDir := func(step *weirv1.Step) bool {
		return isInDir(step.Config) || slices.ContainsFunc(slices.Collect(maps.Values(step.Outputs)), isInDir)
	}
	return slices.ContainsFunc(m.state.Runs, func(run *weirv1.Run) bool {
		return !workflow.RunEnded(run.State) && slices.ContainsFunc(run.Steps, usesDir)
	})
}

// KeepsCheckpoint reports whether a model version keeps its checkpoint from expiring: it is the latest, has an alias
// or is in use.
func (m *Machine) KeepsCheckpoint(version *weirv1.ModelVersion) bool {
	return version.Version == m.versionsOfModel(version.Model).Latest() || m.InUse(access.KindModel, version.Model, version.Version) != ""
}

// expire advances the expiry time, and drops the records of the deleted checkpoints.
func (c change) expire(expiry *weirv1.Expiry) error {
	if expiry.KeepsOutputs && c.Has(rules.Chains) {
		c.thin(expiry)
		return nil
	}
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
