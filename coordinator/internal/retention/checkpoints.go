package retention

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runview"
)

// deletionsPerLock bounds how long DeleteCheckpoints delays changes to other runs.
const deletionsPerLock = blob.BatchKeys

// DeleteCheckpoints deletes the files of the checkpoints of runs, which the state must no longer list. The journals of
// scripts stay, so that the runs can still be compared and verified.
func (mgr *Manager) DeleteCheckpoints(ctx context.Context, ids []string) error {
	if err := (gcCluster{mgr}).AwaitDurable(ctx); err != nil {
		return err
	}
	for _, id := range ids {
		tables, err := gc.TableDirs(ctx, mgr.term.Blobs(), id)
		if err != nil {
			return err
		}
		prefix := "checkpoints/" + id + "/"
		var manifests, others []string
		if err := blob.Walk(ctx, mgr.term.Blobs(), prefix, func(o blob.Object) error {
			switch _, inStep, _ := strings.Cut(strings.TrimPrefix(o.Key, prefix), "/"); {
			case strings.HasPrefix(inStep, "journal/"):
			case strings.HasSuffix(inStep, ".json"):
				manifests = append(manifests, o.Key)
			default:
				others = append(others, o.Key)
			}
			return nil
		}); err != nil {
			return err
		}
		// Manifests go first, because the step cache takes one as proof that its checkpoint exists.
		if err := mgr.deleteInBatches(ctx, id, manifests); err != nil {
			return err
		}
		chunks, err := gc.UnusedChunks(ctx, mgr.term.Blobs(), tables)
		if err != nil {
			return err
		}
		if err := mgr.deleteInBatches(ctx, id, append(chunks, others...)); err != nil {
			return err
		}
	}
	return nil
}

func (mgr *Manager) deleteInBatches(ctx context.Context, id string, keys []string) error {
	for batch := range slices.Chunk(keys, deletionsPerLock) {
		if err := mgr.deleteUnlisted(ctx, id, batch); err != nil {
			return err
		}
	}
	return nil
}

// deleteUnlisted deletes some files of a run's checkpoints. It holds the runs lock to exclude a concurrent retry.
func (mgr *Manager) deleteUnlisted(ctx context.Context, id string, keys []string) error {
	unlock, err := mgr.term.LockRuns(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	run, err := mgr.runs.LoadBare(ctx, id)
	if err != nil {
		return err
	}
	needed := false
	mgr.term.View(func(m *state.Machine) { needed = m.IsActivelyUsed(id) })
	if needed || runview.HasCheckpoint(run) {
		return status.Errorf(codes.FailedPrecondition, "run %d is in use again, so some files of its checkpoints remain; try again later", run.Number)
	}
	return blob.DeleteKeys(ctx, mgr.term.Blobs(), keys)
}

// isRenumbered reports whether a command has discarded its checkpoints between two listings, each oldest first. It then
// reuses their versions, which a sweep with the earlier list would delete.
func isRenumbered(earlier, current []*weirv1.Checkpoint) bool {
	if len(current) == 0 {
		return true
	}
	oldest := current[0]
	isOldest := func(c *weirv1.Checkpoint) bool { return c.Manifest == oldest.Manifest }
	return oldest.Version <= earlier[len(earlier)-1].Version && !slices.ContainsFunc(earlier, isOldest)
}
