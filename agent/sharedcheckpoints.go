package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/shareddir"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/workflow"
)

// sharedCheckpoints is the checkpointStore of a command with "checkpoints: shared".
type sharedCheckpoints struct {
	dir *shareddir.Dir
	w   *workdir.Dir
}

func sharesCheckpoints(spec *weirv1.TaskSpec) bool {
	var settings struct {
		Checkpoints  string
		Reproducible bool
	}
	return json.Unmarshal([]byte(spec.GetConfig()), &settings) == nil && (settings.Checkpoints == workflow.SharedCheckpoints || settings.Reproducible)
}

const skippedWarning = "checkpoint %d was skipped as possibly incomplete, because the command failed after resuming from it; " +
	"to store only complete checkpoints, call weir.checkpoint().commit(step) after each save"

// resumableCheckpoints returns the checkpoints from which a command may resume, and warns if the newest is not among them (CK3).
func resumableCheckpoints(launch *process.Launch, w *workdir.Dir) []*weirv1.Checkpoint {
	spec := launch.Spec
	skipped := spec.GetSkippedCheckpoint()
	if skipped == 0 {
		return spec.GetSaved()
	}
	if skipped+1 == nextCheckpoint(spec).Version && spec.GetGang().GetRank() == 0 {
		text := fmt.Sprintf(skippedWarning, skipped)
		if !sharesCheckpoints(spec) {
			text += ", with 'checkpoints: shared'"
		}
		warn(launch.Stdout, w, text)
	}
	return slices.DeleteFunc(slices.Clone(spec.GetSaved()), func(c *weirv1.Checkpoint) bool { return c.GetVersion() == skipped })
}

func (r *runner) openSharedCheckpoints(
	ctx context.Context, store blob.Store, launch *process.Launch, w *workdir.Dir, onCheckpoint func(*weirv1.Checkpoint),
) (checkpointStore, error) {
	spec := launch.Spec
	dir, err := shareddir.Open(ctx, shareddir.Config{
		Root: shareddir.Root, Store: store, Location: nextCheckpoint(spec), Rank: spec.GetGang().GetRank(), Size: max(1, spec.GetGang().GetSize()),
		Saved: resumableCheckpoints(launch, w), User: w.User, Log: launch.Stdout, OnCheckpoint: onCheckpoint,
	})
	if err != nil {
		return nil, err
	}
	launch.Environment = append(launch.Environment, dir.Environment()...)
	return sharedCheckpoints{dir, w}, nil
}

func (s sharedCheckpoints) start() func(exitedCleanly, stopped bool) {
	stop := s.dir.Start()
	return func(exitedCleanly, stopped bool) {
		switch {
		case !exitedCleanly && stopped:
			stop(shareddir.Killed)
		case !exitedCleanly:
			stop(shareddir.Failed)
		case stopped:
			stop(shareddir.Stopped)
		default:
			stop(shareddir.Succeeded)
		}
		if note := s.dir.Note(); note != "" {
			s.w.Warnings = append(s.w.Warnings, note)
		}
	}
}

func (s sharedCheckpoints) close() { s.dir.Close() }
