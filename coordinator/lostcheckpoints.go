package coordinator

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// modelsBySource returns the model versions of a run's team by the id of the run that holds their checkpoint. Those of
// other teams do not count: they give no access to the checkpoint.
func (t *term) modelsBySource(ctx context.Context, run *weirv1.Run) (map[string][]*weirv1.ModelVersion, error) {
	var versions []*weirv1.ModelVersion
	t.store.view(func(m *state.Machine) { versions = m.ModelsSince(run) })
	return t.sources.ByRun(ctx, t.blobs, versions)
}

// lostSteps returns the succeeded steps of a run with an output that a waiting step needs and whose checkpoint has
// expired or belongs to a removed run. source is the run that had the outputs.
func (t *term) lostSteps(ctx context.Context, run, source *weirv1.Run) (lost []string, err error) {
	objects := cas.In(t.storeOfRun(source))
	for _, step := range run.Steps {
		if step.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
			continue
		}
		var keys []string
		for _, output := range slices.Sorted(maps.Keys(step.Outputs)) {
			if workflow.Awaited(run, step.Name, output) {
				value, _ := objects.Resolve(ctx, step.Outputs[output]) // The waiting step reports a value that it cannot read.
				keys = append(keys, checkpointKey.FindAllString(value, -1)...)
			}
		}
		for _, key := range keys {
			if gone, err := t.isCheckpointGone(ctx, key); err != nil {
				return nil, err
			} else if gone {
				lost = append(lost, step.Name)
				break
			}
		}
	}
	return lost, nil
}

func (t *term) isCheckpointGone(ctx context.Context, key string) (gone bool, err error) {
	if blob.CheckKey(key) != nil {
		return false, nil // A command made it up, and the step that reads it reports that.
	}
	t.store.view(func(m *state.Machine) {
		gone = slices.ContainsFunc(m.RemovedRuns(), func(run *weirv1.RemovedRun) bool { return strings.HasPrefix(key, "checkpoints/"+run.Id+"/") })
	})
	if gone {
		return true, nil
	}
	if _, err = blob.Stat(ctx, t.blobs, key); errors.Is(err, blob.ErrNotFound) {
		return true, nil
	}
	return false, err
}
