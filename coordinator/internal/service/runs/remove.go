package runs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// maxChildrenPerRemoval bounds the child runs that one entry removes, and thus how long the entry blocks the state
	// and the index.
	maxChildrenPerRemoval = 1000
	// maxRemovalAttempts limits the attempts per entry. Another batch can enter the archive first, or a run can change.
	maxRemovalAttempts = 5
)

// RemoveRun removes a finished run and its child runs. Package retention deletes their files later.
//
// A large tree takes several entries. Children go before their parents, so an interrupted removal leaves a smaller
// tree, which the next call removes.
func (h Handler) RemoveRun(ctx context.Context, request *weirv1.RemoveRunRequest) (*weirv1.RemoveRunResponse, error) {
	c := h.newCall(ctx)
	response := new(weirv1.RemoveRunResponse)
	for attempt := 1; ; attempt++ {
		repeated := false
		if err := c.Read(ctx, func(m *state.Machine) { repeated = m.HasReceipt(request.GetRequestId()) }); err != nil || repeated {
			return response, err
		}
		numbers, err := c.removeRun(ctx, request)
		response.Numbers = append(response.Numbers, numbers...)
		if !errors.Is(err, rules.ErrStale) || attempt == maxRemovalAttempts {
			slices.Sort(response.Numbers)
			return response, err
		}
	}
}

// removeRun returns the numbers of the runs that it has removed, even with an error.
func (c *call) removeRun(ctx context.Context, request *weirv1.RemoveRunRequest) (numbers []uint64, err error) {
	all := &call{c.Unscoped(), c.Service}
	for {
		// The last entry is rejected if the archive has advanced past head, so the reads below cannot be stale.
		var head runs.Head
		c.View(func(m *state.Machine) { head = lookup.ArchiveHead(m) })
		run, err := c.runs().Find(ctx, request.GetRun())
		if err != nil {
			return numbers, err
		}
		if err := c.checkRemovable(run); err != nil {
			return numbers, err
		}
		if err := gc.Probe(ctx, c.Blobs()); err != nil {
			return numbers, err
		}
		tree, err := all.treeOf(ctx, head, run)
		if err != nil {
			return numbers, err
		}
		if err := c.checkUnused(ctx, run, tree, modelsBlock); err != nil {
			return numbers, err
		}
		if len(tree) <= 1+maxChildrenPerRemoval {
			tombstones, err := all.tombstones(ctx, head, tree)
			if err != nil {
				return numbers, err
			}
			if head, err = c.commitRemoval(ctx, head, request.GetRequestId(), tombstones); err != nil {
				return numbers, err
			}
			return appendNumbers(numbers, tree), c.runs().AwaitIndex(ctx, head) // The next list must not show the runs.
		}
		for len(tree) > 1 {
			first := max(1, len(tree)-maxChildrenPerRemoval)
			if err := c.removeChildren(ctx, run, tree[first:]); err != nil {
				return numbers, err
			}
			numbers, tree = appendNumbers(numbers, tree[first:]), tree[:first]
		}
	}
}

// removeChildren removes some descendants of root in one entry. These descendants must not have a child run that remains.
func (c *call) removeChildren(ctx context.Context, root *weirv1.Run, children []*weirv1.RemovedRun) error {
	var head runs.Head
	c.View(func(m *state.Machine) { head = lookup.ArchiveHead(m) })
	tombstones, err := (&call{c.Unscoped(), c.Service}).tombstones(ctx, head, children)
	if err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		c.View(func(m *state.Machine) { head = lookup.ArchiveHead(m) })
		// The root is checked too, because it may have been retried since the last entry.
		if err := c.checkUnused(ctx, root, append([]*weirv1.RemovedRun{{Id: root.Id, Number: root.Number}}, children...), modelsBlock); err != nil {
			return err
		}
		if _, err := c.commitRemoval(ctx, head, "", tombstones); !errors.Is(err, rules.ErrStale) || attempt == maxRemovalAttempts {
			return err
		}
	}
}

// commitRemoval appends tombstones to the archive after head, and returns the new head.
func (c *call) commitRemoval(ctx context.Context, head runs.Head, requestID string, tombstones []*weirv1.RemovedRun) (runs.Head, error) {
	previous := head
	err := c.retention.Reserve().Spend(ctx, func() (err error) {
		head, err = c.Archive().WriteTombstones(ctx, previous, tombstones)
		return err
	})
	if err != nil {
		return head, err
	}
	removal := &weirv1.RunRemoval{Batch: head.Number, Digest: head.Digest}
	for _, tombstone := range tombstones {
		removal.Runs = append(removal.Runs, &weirv1.RemovedRun{Id: tombstone.Id, Number: tombstone.Number})
	}
	err = c.Commit(ctx, &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_RemoveRuns{RemoveRuns: removal}})
	return head, err
}

func appendNumbers(numbers []uint64, removed []*weirv1.RemovedRun) []uint64 {
	for _, run := range removed {
		numbers = append(numbers, run.Number)
	}
	return numbers
}

// modelRule determines whether the model versions of a run block its removal.
type modelRule bool

const (
	modelsBlock modelRule = false
	// modelsStay counts a version only while an unfinished run uses it, because a warm start may read its checkpoint again.
	modelsStay modelRule = true
)

// checkUnused returns an error if any of the runs, which belong to the tree of root, is unfinished or in use.
func (c *call) checkUnused(ctx context.Context, root *weirv1.Run, tree []*weirv1.RemovedRun, rule modelRule) error {
	findBlockers := (*state.Machine).RemovalBlockers
	if rule == modelsStay {
		findBlockers = (*state.Machine).BlockersExceptModels
	}
	var blockers map[string]string
	c.View(func(m *state.Machine) { blockers = findBlockers(m, tree) })
	// Read the models after the check above, so that one of the two checks catches a run that exports and finishes
	// concurrently.
	models, err := c.retention.ModelsBySource(ctx, c.Term, root)
	if err != nil {
		return err
	}
	users, err := c.storedCheckpointUsers(ctx)
	if err != nil {
		return err
	}
	for _, run := range tree {
		blocker := blockers[run.Id]
		if reason := cmp.Or(c.useByModels(models[run.Id], rule), users[run.Id]); blocker == "" && reason != "" {
			blocker = fmt.Sprintf("run %d cannot be removed: %s", run.Number, reason)
		}
		if blocker != "" {
			if run.Id != root.Id {
				blocker = "child " + blocker
			}
			return status.Error(codes.FailedPrecondition, blocker)
		}
	}
	return nil
}

// useByModels returns why the versions that were exported from the checkpoints of a run need them, or "".
func (c *call) useByModels(versions []*weirv1.ModelVersion, rule modelRule) (reason string) {
	if rule == modelsBlock && len(versions) > 0 {
		return fmt.Sprintf("the model %s@%d was exported from its checkpoint; remove the model first with 'weir model rm %[1]s@%[2]d'",
			versions[0].Model, versions[0].Version)
	}
	c.View(func(m *state.Machine) {
		for _, v := range versions {
			reason = cmp.Or(reason, m.UsedByRun(access.KindModel, v.Model, v.Version))
		}
	})
	return reason
}

// storedCheckpointUsers finds the runs whose checkpoints are referenced by a stored input of an active run or a
// schedule. It returns the reason to keep each, by run id.
func (c *call) storedCheckpointUsers(ctx context.Context) (map[string]string, error) {
	var users []state.InputUser
	c.View(func(m *state.Machine) { users = m.InputUsers() })
	reasons, seen := make(map[string]string), make(map[string]bool)
	for _, user := range users {
		for _, match := range ownership.StoredValuePattern().FindAllStringSubmatch(strings.Join(user.Values, "\n"), -1) {
			if seen[match[1]] {
				continue
			}
			seen[match[1]] = true
			ids, err := gc.CheckpointOwners(ctx, c.Blobs(), match[1])
			if err != nil {
				return nil, err
			}
			for _, id := range ids {
				reasons[id] = user.Reason
			}
		}
	}
	return reasons, nil
}

// checkMayChange requires the same permission as canceling.
func (c *call) checkMayChange(run *weirv1.Run) error {
	if c.Caller() == nil {
		return nil
	}
	if err := c.MayChange(access.Object{Kind: access.KindRun, Name: run.Id}, access.OwnerOfRun(run)); err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}

// checkRemovable checks the caller's permission. It rejects child runs, which a retry of their parent needs.
func (c *call) checkRemovable(run *weirv1.Run) error {
	if err := c.checkMayChange(run); err != nil {
		return err
	}
	if run.Parent == "" {
		return nil
	}
	root, err := c.runs().Root(run)
	if errors.Is(err, rules.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	return status.Errorf(codes.FailedPrecondition,
		"run %d cannot be removed separately: it is part of run %d; remove the whole run with 'weir run rm %[2]d'", run.Number, root.Number)
}

// treeOf returns the ids and numbers of a run and all its descendants. They are ordered by number, so parents precede
// their children.
func (c *call) treeOf(ctx context.Context, head runs.Head, root *weirv1.Run) (tree []*weirv1.RemovedRun, err error) {
	if err := c.runs().AwaitIndex(ctx, head); err != nil {
		return nil, err
	}
	live := make(map[string][]*weirv1.RemovedRun) // by the id of the parent
	c.View(func(m *state.Machine) {
		for parent, ids := range stateview.ChildRuns(m) {
			for _, id := range ids {
				live[parent] = append(live[parent], &weirv1.RemovedRun{Id: id, Number: m.RunByID(id).GetNumber()})
			}
		}
	})
	seen := make(map[string]bool) // A restored run is both in the state and in the archive.
	for pending := []*weirv1.RemovedRun{{Id: root.Id, Number: root.Number}}; len(pending) > 0; pending = pending[1:] {
		if seen[pending[0].Id] {
			continue
		}
		archived, err := c.Archive().Descendants(ctx, pending[0].Id)
		if err != nil {
			return nil, err
		}
		for _, run := range append(archived, pending[0]) {
			if !seen[run.Id] {
				seen[run.Id] = true
				tree, pending = append(tree, run), append(pending, live[run.Id]...)
			}
		}
	}
	slices.SortFunc(tree, func(a, b *weirv1.RemovedRun) int { return cmp.Compare(a.Number, b.Number) })
	return tree, nil
}

// tombstones returns the tombstones of runs, which list the objects that their records reference.
func (c *call) tombstones(ctx context.Context, head runs.Head, removed []*weirv1.RemovedRun) (tombstones []*weirv1.RemovedRun, err error) {
	// This also keeps a long removal from getting ahead of the index, for which other calls would have to wait.
	if err := c.runs().AwaitIndex(ctx, head); err != nil {
		return nil, err
	}
	var archived []string
	c.View(func(m *state.Machine) {
		for _, run := range removed {
			if m.RunByID(run.Id) == nil {
				archived = append(archived, run.Id)
			}
		}
	})
	records, err := c.Archive().RecordsUncached(ctx, archived)
	if err != nil {
		return nil, err
	}
	for _, next := range removed {
		run := records[next.Id].GetRun()
		if run == nil {
			if run, err = c.runs().Load(ctx, next.Id); errors.Is(err, rules.ErrNotFound) {
				return nil, fmt.Errorf("%w: another call has removed run %d", rules.ErrStale, next.Number)
			} else if err != nil {
				return nil, err
			}
		}
		tombstone, err := gc.Tombstone(ctx, c.Blobs(), run)
		if err != nil {
			return nil, err
		}
		tombstone.RemovedAt = timestamppb.Now()
		tombstones = append(tombstones, tombstone)
	}
	return tombstones, nil
}
