package stateview

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// Runs returns the newest runs, newest first, without specs and events.
func Runs(m *state.Machine, limit int) []*weirv1.Run {
	var runs []*weirv1.Run
	for _, run := range slices.Backward(m.VisibleRuns()) {
		if len(runs) == limit {
			break
		}
		runs = append(runs, summaryOf(run))
	}
	return runs
}

// TopRuns returns up to limit of the runs with the given ids, without specs and events: top-level runs first, and
// newest first.
func TopRuns(m *state.Machine, ids map[string]bool, limit int) []*weirv1.Run {
	var found []*weirv1.Run
	for id := range ids {
		if run := m.RunByID(id); run != nil {
			found = append(found, run)
		}
	}
	slices.SortFunc(found, func(a, b *weirv1.Run) int {
		if (a.Parent == "") != (b.Parent == "") {
			return cmp.Compare(a.Parent, b.Parent)
		}
		return cmp.Compare(b.Number, a.Number)
	})
	found = found[:min(len(found), limit)]
	for i, run := range found {
		found[i] = summaryOf(run)
	}
	return found
}

// summaryOf returns a copy of a run without its spec and events, which are large.
func summaryOf(run *weirv1.Run) *weirv1.Run {
	return proto.CloneOf(rules.ShallowCopy(run, "spec", "events"))
}

// IsBusy reports whether a run has tasks whose processes may still be alive.
func IsBusy(m *state.Machine, runID string) bool {
	run := m.RunByID(runID)
	return run != nil && proc.HasLiveTasks(run)
}

// ChangedRuns returns up to limit runs, without specs and events, whose revision differs from the one in seen or that
// are listed in forced. It also returns the ids in seen that no longer exist. Both maps are keyed by run id.
func ChangedRuns(m *state.Machine, seen map[string]uint64, forced map[string]bool, limit int) (changed []*weirv1.Run, revisions []uint64, removed []string) {
	for _, run := range slices.Backward(m.VisibleRuns()) {
		if revision := m.Revision(run.Id); (seen[run.Id] != revision || forced[run.Id]) && len(changed) < limit {
			changed = append(changed, summaryOf(run))
			revisions = append(revisions, revision)
		}
	}
	for id := range seen {
		if m.Revision(id) == 0 {
			removed = append(removed, id)
		}
	}
	slices.Sort(removed)
	return changed, revisions, removed
}

// ActiveLoggedRuns returns the ids of the unfinished runs that only their logging program can finish.
func ActiveLoggedRuns(m *state.Machine) (ids []string) {
	for run := range m.UnfinishedRuns() {
		if run.Logged.GetAlone() {
			ids = append(ids, run.Id)
		}
	}
	return ids
}

// InheritNames returns the names of a new run. The result has the names in used, which the run's spec resolved, and the
// names in inherited that are workflows or that supplied one of the run's inputs. Each inherited name is looked up again
// by version number among the names visible to m, so a revoked share grants no access.
func InheritNames(m *state.Machine, used, inherited []*weirv1.NameUse, inputs map[string]string) []*weirv1.NameUse {
	names := slices.Clone(used)
	for _, old := range inherited {
		if old.Version == 0 || state.HasVersionOf(names, old) || (old.Kind != access.KindWorkflow && !state.IsInput(old, inputs)) {
			continue
		}
		if use, err := m.Find(old.Kind, workflow.Name{Base: old.Name, Version: strconv.FormatUint(old.Version, 10)}); err == nil {
			names = append(names, use)
		}
	}
	return names
}

// NamesAfterRetry returns the names of a run that is retried with different inputs or settings. The result has the names
// in used, which the spec resolves now, and the run's earlier names, except those that supplied the replaced inputs.
func NamesAfterRetry(run *weirv1.Run, used []*weirv1.NameUse, inputs map[string]string) []*weirv1.NameUse {
	names := slices.Clone(used)
	for _, old := range run.Names {
		isInput := state.IsInput(old, inputs) // Another input may keep the version of a name that was resolved again.
		listed := slices.ContainsFunc(names, func(use *weirv1.NameUse) bool {
			return use.Kind == old.Kind && use.Written == old.Written && (use.Version == old.Version || !isInput)
		})
		if replaced := state.IsInput(old, run.Inputs) && !isInput; !listed && !replaced {
			names = append(names, old)
		}
	}
	return names
}

// ChildRuns returns the ids of the runs in the state that other runs have started, by the id of the parent.
func ChildRuns(m *state.Machine) map[string][]string {
	children := make(map[string][]string)
	for _, run := range m.VisibleRuns() {
		if parent, _, _ := strings.Cut(run.Parent, "/"); parent != "" {
			children[parent] = append(children[parent], run.Id)
		}
	}
	return children
}

// EndedBetween returns the ids of the runs in the state that finished at or after from and before until.
func EndedBetween(m *state.Machine, from, until time.Time) (ids []string) {
	for _, run := range m.VisibleRuns() {
		if run.EndedAt != nil && !run.EndedAt.AsTime().Before(from) && run.EndedAt.AsTime().Before(until) {
			ids = append(ids, run.Id)
		}
	}
	return ids
}
