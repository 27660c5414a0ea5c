package worker

import (
	"context"
	"fmt"

	"github.com/weir-ml/weir/inference/probe"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// A fork of a user's program describes its model itself, but takes from its parent what the program may not produce again:
// the initial parameters and the frozen weights. It also compares its numerics class with the parent's.

// openParent returns the parent of the job whose description is stored under key, or nil. It must be called before any
// process starts.
func openParent(ctx context.Context, step Step, key string) (*modelspec.Parent, error) {
	parent, err := modelspec.ReadParent(ctx, step.Store, step.Spec, key)
	if parent == nil {
		return nil, err
	}
	return parent, probe.Inherit(ctx, step.Store, parent.Key, key)
}

// openModelParent is openParent for a train step. The key of a pipeline shows whether it has one shard or several, and a
// fork or a retry may have changed that. A retry then treats its own earlier description as that of a parent.
func openModelParent(ctx context.Context, step Step, key string, config workflow.TrainConfig) (*modelspec.Parent, error) {
	parent, err := openParent(ctx, step, key)
	if parent != nil || err != nil || config.ModelParallel.Split != model.SplitPipeline {
		return parent, err
	}
	if config.ModelParallel.Active() {
		config.ModelParallel.Shards = 1
	} else {
		config.ModelParallel.Shards = 2
	}
	otherKey, err := modelspec.KeyOf(step.Spec, &config)
	if err != nil {
		return nil, err
	}
	parent, err = modelspec.ReadAsParent(ctx, step.Store, otherKey)
	if parent == nil && err == nil {
		parent, err = modelspec.ReadParent(ctx, step.Store, step.Spec, otherKey)
	}
	if parent == nil {
		return nil, err
	}
	return parent, probe.Inherit(ctx, step.Store, parent.Key, key)
}

// inheritBase makes the processes load the frozen weights of the parent, if there is one and they still exist.
func (pool *processPool) inheritBase(ctx context.Context) error {
	if pool.parent == nil || pool.parent.Layout.Base.Bytes == 0 {
		return nil
	}
	base := pool.parent.Layout.Base
	missing, err := cas.New(pool.store).Unusable(ctx, []string{base.Digest})
	if err != nil {
		return fmt.Errorf("look for the frozen weights of the fork's parent: %w", err)
	}
	if len(missing) == 0 {
		pool.base, pool.config.SeparateBase = base, false
	}
	return nil
}

// otherClass describes how the named numerics class of a job differs from its parent's, or returns "". parent may be nil.
func otherClass(parent *modelspec.Parent, layout *model.Layout) string {
	if parent == nil || parent.Layout.Numerics == layout.Numerics {
		return ""
	}
	return fmt.Sprintf("the fork has the numerics class %q, but its parent had %q", layout.Numerics, parent.Layout.Numerics)
}
