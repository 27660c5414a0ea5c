package coordinator

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/command"
)

// sweepEvery is the pause between two sweeps. It is also the time that a reader has to finish with a checkpoint which is
// dropped: a sweep goes by what was kept when the pause began.
const sweepEvery = time.Minute

// sweep deletes the files of checkpoints that the state has dropped, and all files of runs that it has forgotten, until ctx
// ends. A leader that was replaced may go on for a moment without harm: see checkpoint.Sweep.
func (t *term) sweep(ctx context.Context) {
	swept := make(map[string][]string) // what was kept of each training when it was swept last
	for {
		kept, ofCommands := make(map[string][]string), make(map[string][]*weirv1.Checkpoint)
		t.store.view(func(m *state.Machine) {
			for _, c := range m.Checkpoints("") {
				if c.File != "" {
					ofCommands[c.Training] = append(ofCommands[c.Training], c)
				}
				kept[c.Training] = append(kept[c.Training], c.Manifest)
			}
		})
		if wait(ctx, nil, time.Now().Add(sweepEvery)); ctx.Err() != nil {
			return
		}
		for training, manifests := range kept {
			if ofCommands[training] != nil {
				if !slices.Equal(manifests, swept[training]) && t.sweepCommand(ctx, training, ofCommands[training]) {
					swept[training] = manifests
				}
				continue
			}
			if !slices.Equal(manifests, swept[training]) && t.isInUse(manifests[len(manifests)-1]) && t.sweepTraining(ctx, training, manifests) {
				swept[training] = manifests
			}
		}
		for _, id := range t.forgottenRuns() {
			if t.deleteRun(ctx, id) {
				t.memory.drop(id)
			}
		}
		if err := t.purgeRemoved(ctx); err != nil && ctx.Err() == nil {
			t.logger.Warn("cannot delete the files of removed runs yet", "error", err)
		}
		if err := t.expireFiles(ctx); err != nil && ctx.Err() == nil {
			t.logger.Warn("cannot delete the logs and checkpoints of expired runs", "error", err)
		}
		maps.DeleteFunc(swept, func(training string, _ []string) bool { return kept[training] == nil })
	}
}

// forgottenRuns returns the runs of which nothing is known any more. With an archive there are none.
func (t *term) forgottenRuns() []string {
	if t.has(state.RuleArchive) {
		return nil
	}
	return t.memory.forgotten(time.Now(), t.runIDs)
}

// isInUse reports whether a checkpoint is still known. The newest of a training goes only if it is damaged: then the files of later
// versions, which a list with it would delete, are being written anew.
func (t *term) isInUse(manifest string) (known bool) {
	t.store.view(func(m *state.Machine) {
		known = slices.ContainsFunc(m.Checkpoints(""), func(c *weirv1.Checkpoint) bool { return c.Manifest == manifest })
	})
	return known
}

// sweepTraining reports whether it is done with a training as it is now.
func (t *term) sweepTraining(ctx context.Context, training string, kept []string) bool {
	deleted, err := checkpoint.Sweep(ctx, t.blobs, training, kept)
	if err != nil && ctx.Err() == nil {
		t.logger.Warn("cannot delete old checkpoints", "training", training, "error", err)
	}
	if len(deleted) > 0 {
		t.logger.Info("old checkpoints deleted", "training", training, "objects", len(deleted), "bytes", totalBytes(deleted))
	}
	// What is damaged stays so. A person has read of it above.
	return err == nil || errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, blob.ErrNotFound)
}

// sweepCommand deletes what a command has saved before, and reports whether it is done.
func (t *term) sweepCommand(ctx context.Context, step string, kept []*weirv1.Checkpoint) bool {
	_, err := command.Sweep(ctx, t.blobs, step, kept)
	if err != nil && ctx.Err() == nil {
		t.logger.Warn("cannot delete old checkpoints of a command", "step", step, "error", err)
	}
	return err == nil
}

// deleteRun deletes the checkpoints, points and logs of a run, and reports whether all are gone. Its exported models are no part of it.
func (t *term) deleteRun(ctx context.Context, id string) (gone bool) {
	return t.deleteFolders(ctx, id, "checkpoints/", "points/", "logs/")
}

// deleteFolders deletes what a run has in some folders, and reports whether all is gone.
func (t *term) deleteFolders(ctx context.Context, id string, folders ...string) (gone bool) {
	gone = true
	for _, folder := range folders {
		gone = t.deleteAll(ctx, id, folder+id+"/") && gone
	}
	return gone
}

// deleteAll deletes a folder of a run, and reports whether it is gone.
func (t *term) deleteAll(ctx context.Context, id, folder string) (gone bool) {
	err := blob.DeleteAll(ctx, t.blobs, folder)
	if err != nil && ctx.Err() == nil {
		t.logger.Warn("cannot delete the files of an expired run", "run", id, "folder", folder, "error", err)
	}
	return err == nil
}

func totalBytes(objects []blob.Object) (total int64) {
	for _, object := range objects {
		total += object.Bytes
	}
	return total
}
