package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/worker/internal/operator"
)

const (
	// maxRereadBytes is the size above which the lead worker does not read a checkpoint that the servers have just written or
	// verified in full. One machine would keep the whole gang waiting.
	maxRereadBytes = 1 << 30
	// rollbackTimeout is how long a worker waits for the rollback after it has reported a damaged checkpoint.
	rollbackTimeout = 15 * time.Second
)

// verifyOutput reads the checkpoint that the job is about to output (H10). If that is damaged and is the latest one, the job
// rolls back to the previous one, and the error is the cause of ctx.
func (t *trainer) verifyOutput(ctx context.Context, key string, version uint64) error {
	if key == "" {
		return nil // The leader of a benchmark stores no manifest.
	}
	damage := t.readCheckpoint(ctx, key)
	if !errors.Is(damage, checkpoint.ErrDamaged) && !errors.Is(damage, blob.ErrNotFound) {
		return damage
	}
	// A rollback does not recompute an earlier best version, and a store that damages every write would never let the job end.
	if version == t.last && !t.hasReportedDamage {
		t.hasReportedDamage = true
		if err := t.requestRollback(ctx, key, damage); err != nil {
			return err
		}
	}
	return Permanent(operator.CheckpointError(fmt.Errorf("the checkpoint of the trained model, at step %d: %w", t.stepOf(version), damage)))
}

func (t *trainer) readCheckpoint(ctx context.Context, key string) error {
	defer t.meter.EndWait(t.meter.BeginWait(weirv1.ProcessWait_CAUSE_STORE))
	manifest, err := checkpoint.Read(ctx, t.cfg.Store, key)
	if err != nil {
		return err
	}
	if manifest.Version == t.config.LastVersion() {
		if _, storedBytes := manifest.Sizes(); storedBytes > maxRereadBytes {
			return nil
		}
		dropReusedRows(manifest)
	}
	return manifest.Verify(ctx, t.cfg.Store)
}

// dropReusedRows removes the chunks that a checkpoint has kept from earlier ones from its incremental tables. The servers have
// just verified them for the planned last checkpoint, and they are most of a warm start's.
func dropReusedRows(m *checkpoint.Manifest) {
	for _, part := range m.Parts {
		for i, table := range part.Tables {
			part.Tables[i].Chunks = slices.DeleteFunc(table.Chunks, func(c checkpoint.Chunk) bool {
				return c.Dir != "" && (c.Dir != table.Dir || c.Born != m.Version)
			})
		}
	}
}

// requestRollback reports a damaged checkpoint, and waits until the assignment of the new lineage cancels ctx. It returns nil
// if none arrives, because the coordinators find the checkpoint intact.
func (t *trainer) requestRollback(ctx context.Context, key string, reason error) error {
	damage := &weirv1.CheckpointDamage{Training: t.assignment.GetTraining(), Manifest: key, Reason: reason.Error()}
	if chunk, ok := errors.AsType[*checkpoint.ChunkError](reason); ok {
		damage.Chunk = chunk.Key
	}
	defer t.meter.EndWait(t.meter.BeginWait(weirv1.ProcessWait_CAUSE_LEADER))
	if err := t.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Damage{Damage: damage}}); err != nil {
		return err
	}
	wait.Sleep(ctx, rollbackTimeout)
	return context.Cause(ctx)
}
