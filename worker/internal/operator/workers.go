package operator

import (
	"context"
	"errors"
	"path"
	"strconv"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state/taskid"
)

// workers are the processes of a step that scores records or exports a model. Each runs the operator up to its last shared pass, and they meet
// only in the blob store; see pass. The first then finishes the step alone, while the others wait until they are stopped. A nil
// *workers is a single process.
type workers struct {
	store        blob.Store
	dir          string // of the parts of this attempt
	index, count int
	// passes is the number of passes that they share, and started that of the passes so far.
	passes, started int
}

// withWorkers lets an operator share its first pass among the step's "workers".
func withWorkers[Config any](run func(context.Context, Step, Config) (map[string]any, error)) func(context.Context, Step, Config) (map[string]any, error) {
	return func(ctx context.Context, step Step, config Config) (outputs map[string]any, err error) {
		if step.workers, err = findWorkers(ctx, step); err != nil {
			return nil, err
		}
		if outputs, err = run(ctx, step, config); err == nil {
			step.workers.removeParts(ctx)
		}
		return outputs, err
	}
}

// findWorkers returns nil if this process works alone.
func findWorkers(ctx context.Context, step Step) (*workers, error) {
	settings, err := decodeSettings[struct {
		Workers int `json:"workers"`
	}](step)
	if err != nil || settings.Workers <= 1 {
		return nil, err
	}
	id, err := taskid.Parse(step.Spec.GetTaskId())
	if err != nil {
		return nil, err
	}
	dir := path.Join("checkpoints", id.Run, id.Step, "parts", strconv.Itoa(int(id.Attempt)))
	w := &workers{store: step.Store, dir: dir, index: int(id.Index), count: settings.Workers, passes: 1}
	switch _, err := w.store.Get(ctx, w.removedKey(), 0); {
	case errors.Is(err, blob.ErrNotFound):
		return w, nil
	case err != nil:
		return nil, err
	}
	return nil, w.dismiss(ctx) // The others would not store their parts again.
}

// removedKey marks an attempt whose parts are deleted. Its first worker may still be lost before it reports the outputs.
func (w *workers) removedKey() string { return w.dir + ".removed" }

// removeParts deletes the parts. After a failure, they are deleted with the run.
func (w *workers) removeParts(ctx context.Context) {
	if w != nil && w.store.Put(ctx, w.removedKey(), nil) == nil {
		_ = blob.DeleteAll(ctx, w.store, w.dir+"/")
	}
}

// size returns the number of workers that share the next pass.
func (w *workers) size() int {
	if w == nil || w.started == w.passes {
		return 1
	}
	return w.count
}

// addPass makes the workers share one more pass.
func (w *workers) addPass() {
	if w != nil {
		w.passes++
	}
}

func (w *workers) isFirst() bool { return w == nil || w.index == 0 }

// dismiss returns nil in the first worker. In the others, it waits until they are stopped.
func (w *workers) dismiss(ctx context.Context) error {
	if w.isFirst() {
		return nil
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
