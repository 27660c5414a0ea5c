package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/retain"
	"github.com/weir-ml/weir/state/rules"
)

// A run is removed in two entries. RunRemoval drops it from the state and the archive and lists it in
// StoreState.removed. The leader then deletes its files, and RunsPurged takes it off that list, so a change of leader
// leaves nothing behind.

func (c change) storeState() *weirv1.StoreState {
	if c.state.Store == nil {
		c.state.Store = new(weirv1.StoreState)
	}
	return c.state.Store
}

// forgetPurged drops the removed runs whose files have been deleted.
func (c change) forgetPurged(request *weirv1.RunsPurged) error {
	purged := make(map[string]bool)
	for _, id := range request.GetIds() {
		purged[id] = true
	}
	store := c.storeState()
	store.Removed = slices.DeleteFunc(store.Removed, func(run *weirv1.RemovedRun) bool { return purged[run.Id] })
	return nil
}

func (c change) setStoreQuota(request *weirv1.SetStoreQuotaRequest) error {
	team, limit := request.GetTeam(), request.GetBytes()
	if _, set := c.state.Store.GetQuotas()[team]; !set && !c.Directory().HasTeam(team) {
		return fmt.Errorf("%w: team %q does not exist; list the teams with 'weir team ls'", rules.ErrNotFound, team)
	}
	store := c.storeState()
	if limit == 0 {
		delete(store.Quotas, team)
		return nil
	}
	if store.Quotas == nil {
		store.Quotas = make(map[string]uint64)
	}
	store.Quotas[team] = limit
	return nil
}

// StoreQuotas returns the limits on the teams' shares of the blob store, in bytes by team.
func (m *Machine) StoreQuotas() map[string]uint64 { return maps.Clone(m.state.Store.GetQuotas()) }

// RemovedRuns returns the removed runs whose files have not been deleted yet, oldest first.
func (m *Machine) RemovedRuns() []*weirv1.RemovedRun {
	return rules.CloneAll(m.state.Store.GetRemoved())
}

// PurgeableRuns returns the first RemovedRuns (at most limit) that are not in use and have RemovedAt <= until. A
// run or a deployment may have picked up a checkpoint just as it was removed.
func (m *Machine) PurgeableRuns(until time.Time, limit int) (due []*weirv1.RemovedRun) {
	for part := range slices.Chunk(m.state.Store.GetRemoved(), limit) {
		part = slices.DeleteFunc(slices.Clone(part), func(run *weirv1.RemovedRun) bool { return run.RemovedAt.AsTime().After(until) })
		if len(part) == 0 {
			continue
		}
		blockers := m.RemovalBlockers(part)
		due = append(due, slices.DeleteFunc(part, func(run *weirv1.RemovedRun) bool { return blockers[run.Id] != "" })...)
		if len(due) >= limit {
			return rules.CloneAll(due[:limit])
		}
	}
	return rules.CloneAll(due)
}

// IsRemoved reports whether RemovedRuns includes the run with the given number.
func (m *Machine) IsRemoved(number uint64) bool {
	return slices.ContainsFunc(m.state.Store.GetRemoved(), func(run *weirv1.RemovedRun) bool { return run.Number == number })
}

// HasReceipt reports whether a recent request with this id has taken effect.
func (m *Machine) HasReceipt(requestID string) bool { return m.lookup.receipts[requestID] != nil }

func (c change) applyRemoval(removal *weirv1.RunRemoval) error {
	removed := make(map[string]bool)
	for _, run := range removal.GetRuns() {
		if run.GetId() == "" || strings.Contains(run.Id, "/") || run.Number == 0 {
			return fmt.Errorf("%w: cannot remove run %q with number %d", rules.ErrInvalid, run.GetId(), run.GetNumber())
		}
		removed[run.Id] = true
	}
	// The leader has checked all of this, so a failure here means that the state has changed since.
	if last, _ := c.Archive(); removal.GetBatch() != last+1 || removal.Digest == "" {
		return fmt.Errorf("%w: batch %d of finished runs cannot follow batch %d", rules.ErrStale, removal.GetBatch(), last)
	}
	for _, run := range c.state.Runs {
		if parent, _, _ := strings.Cut(run.Parent, "/"); removed[parent] && !removed[run.Id] {
			return fmt.Errorf("%w: cannot remove the runs: one of them has a new child run", rules.ErrStale)
		}
	}
	if len(c.RemovalBlockers(removal.Runs)) > 0 {
		return fmt.Errorf("%w: cannot remove the runs: one of them is in use", rules.ErrStale)
	}
	archive, store := c.archive(), c.storeState()
	archive.Batches, archive.Digest = removal.Batch, removal.Digest
	archive.Spared = slices.DeleteFunc(archive.Spared, func(id string) bool { return removed[id] })
	for _, run := range removal.Runs {
		store.Removed = append(store.Removed, &weirv1.RemovedRun{Id: run.Id, Number: run.Number, RemovedAt: c.timestamp()})
	}
	c.dropRuns(removed)
	return nil
}

// RemovalBlockers returns, by run id, why some of these runs cannot be removed and how to resolve that. It considers
// all teams, but names only objects that are visible to m.
func (m *Machine) RemovalBlockers(runs []*weirv1.RemovedRun) map[string]string {
	return m.blockers(runs, m.state.Models)
}

// BlockersExceptModels is like RemovalBlockers, but ignores the model versions that the runs have produced.
func (m *Machine) BlockersExceptModels(runs []*weirv1.RemovedRun) map[string]string {
	return m.blockers(runs, nil)
}

func (m *Machine) blockers(runs []*weirv1.RemovedRun, versions []*weirv1.ModelVersion) map[string]string {
	numbers, ids := make(map[string]uint64), make(map[uint64]string)
	for _, run := range runs {
		numbers[run.Id], ids[run.Number] = run.Number, run.Id
	}
	blockers := make(map[string]string)
	block := func(id string, visible bool, format string, args ...any) {
		if numbers[id] == 0 || blockers[id] != "" {
			return
		}
		reason := "another team uses it"
		if visible {
			reason = fmt.Sprintf(format, args...)
		}
		blockers[id] = fmt.Sprintf("run %d cannot be removed: %s", numbers[id], reason)
	}
	for _, run := range m.state.Runs {
		if !batchjob.IsDone(run) {
			block(run.Id, m.isRunVisible(run), "it has not finished; wait for it, or cancel it with 'weir run cancel %d'", run.Number)
		}
	}
	for _, d := range slices.Concat(m.state.Deployments, m.state.PreviousDeployments) {
		const reason = "deployment %s uses its checkpoints; remove the deployment with 'weir deployment rm %[1]s'"
		followed, _, _ := strings.Cut(d.Settings.GetTraining(), "/")
		block(followed, m.isDeploymentVisible(d), reason, d.Name)
		for _, version := range deploy.CheckpointsOf(d) {
			if point, ok := model.ParsePoint(version.Point); ok {
				block(ids[point.Run], m.isDeploymentVisible(d), reason, d.Name)
			}
		}
	}
	for _, v := range versions {
		if numbers[v.RunId] == 0 {
			continue
		}
		name, use := fmt.Sprintf("%s@%d", v.Model, v.Version), m.InUse(access.KindModel, v.Model, v.Version)
		if use != "" {
			use = " (" + use + ")"
		}
		block(v.RunId, m.isNameVisible(access.KindModel, v.Model), "it produced the model %s%s; remove the model with 'weir model rm %[1]s'", name, use)
	}
	for _, run := range m.state.Runs {
		if !batchjob.IsDone(run) {
			for _, number := range retain.ReusedRuns(run) {
				block(ids[number], m.isRunVisible(run), "run %d reuses its steps; wait for it to finish", run.Number)
			}
			for _, id := range retain.CheckpointOwners(run) {
				block(id, m.isRunVisible(run), "run %d uses its checkpoints; wait for it to finish", run.Number)
			}
		}
	}
	for _, s := range m.state.Schedules {
		for _, id := range retain.CheckpointOwners(s) {
			block(id, m.isScheduleVisible(s), "schedule %s uses its checkpoints; remove the schedule with 'weir schedule rm %[1]s'", s.Name)
		}
	}
	return blockers
}

// InputUser holds the user-supplied values of an unfinished run or a schedule.
type InputUser struct {
	// Values are its inputs and its spec.
	Values []string
	// Reason explains why a run whose checkpoints it uses cannot be removed.
	Reason string
}

// InputUsers returns the unfinished top-level runs and the schedules of all teams, but names only those visible to m.
// The caller searches their values in the blob store for checkpoints, which RemovalBlockers cannot see.
func (m *Machine) InputUsers() (users []InputUser) {
	add := func(spec string, inputs map[string]string, visible bool, reason string) {
		if !visible {
			reason = "another team uses it"
		}
		users = append(users, InputUser{append(slices.Sorted(maps.Values(inputs)), spec), reason})
	}
	for _, run := range m.state.Runs {
		if !batchjob.IsDone(run) && run.Parent == "" {
			add(run.Spec, run.Inputs, m.isRunVisible(run), fmt.Sprintf("run %d uses its checkpoints; wait for it to finish", run.Number))
		}
	}
	for _, s := range m.state.Schedules {
		add(s.Request.GetSpec(), s.Request.GetInputs(), m.isScheduleVisible(s),
			fmt.Sprintf("schedule %s uses its checkpoints; remove the schedule with 'weir schedule rm %[1]s'", s.Name))
	}
	return users
}

// ModelsSince returns the model versions of a run's team that were registered after the run was submitted. Only their
// names, numbers, prefixes, runtimes and checkpoints are set.
func (m *Machine) ModelsSince(run *weirv1.Run) (versions []*weirv1.ModelVersion) {
	for _, v := range m.state.Models {
		isLater := !v.CreatedAt.AsTime().Before(run.SubmittedAt.AsTime())
		if isLater && access.TeamName(m.NameRecord(access.KindModel, v.Model).GetTeam()) == access.TeamName(run.Team) {
			kept := &weirv1.ModelVersion{Model: v.Model, Version: v.Version, Prefix: v.Prefix, Runtime: v.Runtime, Checkpoint: v.Checkpoint}
			versions = append(versions, kept)
		}
	}
	return versions
}

// IsReused reports whether an unfinished run reuses a step of the run with the given number.
func (m *Machine) IsReused(number uint64) bool {
	return slices.ContainsFunc(m.state.Runs, func(run *weirv1.Run) bool {
		return !batchjob.IsDone(run) && slices.Contains(retain.ReusedRuns(run), number)
	})
}
