package runs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/state"
)

// RemoveRun removes a finished run and its child runs. Package retention deletes their files later.
func (h Handler) RemoveRun(ctx context.Context, request *weirv1.RemoveRunRequest) (*weirv1.RemoveRunResponse, error) {
	c := h.newCall(ctx)
	if err := c.RequireRule(ctx, state.RuleStore); err != nil {
		return nil, err
	}
	const maxAttempts = 5 // Another batch can enter the archive first, or the run can change.
	for attempt := 1; ; attempt++ {
		repeated := false
		if err := c.Read(ctx, func(m *state.Machine) { repeated = m.HasReceipt(request.GetRequestId()) }); err != nil || repeated {
			return new(weirv1.RemoveRunResponse), err
		}
		numbers, err := c.removeRun(ctx, request)
		if !errors.Is(err, state.ErrStale) || attempt == maxAttempts {
			return &weirv1.RemoveRunResponse{Numbers: numbers}, err
		}
	}
}

func (c *call) removeRun(ctx context.Context, request *weirv1.RemoveRunRequest) (numbers []uint64, err error) {
	// The entry is rejected if the archive has advanced past head, so the reads below cannot be stale.
	var head runs.Head
	c.View(func(m *state.Machine) { head = lookup.ArchiveHead(m) })
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	if err := c.checkRemovable(run); err != nil {
		return nil, err
	}
	if err := gc.Probe(ctx, c.Blobs()); err != nil {
		return nil, err
	}
	tombstones, err := (&call{c.Unscoped(), c.Service}).tombstones(ctx, head, run.Id)
	if err != nil {
		return nil, err
	}
	var blockers map[string]string
	c.View(func(m *state.Machine) { blockers = m.RemovalBlockers(tombstones) })
	models, err := c.retention.ModelsBySource(ctx, c.Term, run) // Read second, so that a run that exports and finishes concurrently is caught by one of the two checks.
	if err != nil {
		return nil, err
	}
	users, err := c.storedCheckpointUsers(ctx)
	if err != nil {
		return nil, err
	}
	removal := new(weirv1.RunRemoval)
	for _, tombstone := range tombstones {
		blocker := blockers[tombstone.Id]
		if versions := models[tombstone.Id]; blocker == "" && len(versions) > 0 {
			blocker = fmt.Sprintf("run %d cannot be removed: the model %s@%d was exported from its checkpoint; remove the model first with 'weir model rm %[2]s@%[3]d'",
				tombstone.Number, versions[0].Model, versions[0].Version)
		}
		if reason := users[tombstone.Id]; blocker == "" && reason != "" {
			blocker = fmt.Sprintf("run %d cannot be removed: %s", tombstone.Number, reason)
		}
		if blocker != "" {
			if tombstone.Id != run.Id {
				blocker = "child " + blocker
			}
			return nil, status.Error(codes.FailedPrecondition, blocker)
		}
		numbers = append(numbers, tombstone.Number)
		removal.Runs = append(removal.Runs, &weirv1.RemovedRun{Id: tombstone.Id, Number: tombstone.Number})
	}
	if head, err = c.Archive().WriteTombstones(ctx, head, tombstones); err != nil {
		return nil, err
	}
	removal.Batch, removal.Digest = head.Number, head.Digest
	entry := &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_RemoveRuns{RemoveRuns: removal}}
	if _, err := c.Execute(ctx, entry); err != nil {
		return nil, err
	}
	return numbers, c.runs().AwaitIndex(ctx, head) // The next list must not show the runs.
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

// checkRemovable requires the same permission as canceling. It rejects child runs, which a retry of their parent needs.
func (c *call) checkRemovable(run *weirv1.Run) error {
	if c.Caller() != nil {
		owner := state.OwnerOfRun(run)
		if err := c.MayChange(state.Object{Kind: state.KindRun, Name: run.Id}, owner); err != nil {
			return status.Error(codes.PermissionDenied, err.Error())
		}
	}
	if run.Parent == "" {
		return nil
	}
	root, err := c.runs().Root(run)
	if errors.Is(err, state.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	return status.Errorf(codes.FailedPrecondition,
		"run %d cannot be removed separately: it is part of run %d; remove the whole run with 'weir run rm %[2]d'", run.Number, root.Number)
}

// tombstones returns the tombstones of a run and all its descendants, the run first.
func (c *call) tombstones(ctx context.Context, head runs.Head, id string) (tombstones []*weirv1.RemovedRun, err error) {
	if err := c.runs().AwaitIndex(ctx, head); err != nil {
		return nil, err
	}
	var live map[string][]string
	c.View(func(m *state.Machine) { live = m.ChildRuns() })
	ids := []string{id}
	for i := 0; i < len(ids); i++ {
		children, err := c.Archive().Children(ctx, ids[i])
		if err != nil {
			return nil, err
		}
		children = append(children, live[ids[i]]...)
		slices.Sort(children)
		ids = append(ids, slices.Compact(children)...)
	}
	const batchSize = 500
	for batch := range slices.Chunk(ids, batchSize) {
		errs := make([]error, len(batch))
		found, err := c.runs().LoadAll(ctx, batch, errs)
		if err = errors.Join(append(errs, err)...); err != nil {
			return nil, err
		}
		for _, run := range found {
			tombstone, err := gc.Tombstone(ctx, c.Blobs(), run)
			if err != nil {
				return nil, err
			}
			tombstone.RemovedAt = timestamppb.Now()
			tombstones = append(tombstones, tombstone)
		}
	}
	return tombstones, nil
}
