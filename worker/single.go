package worker

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/single"
	"github.com/weir-ml/weir/workflow"
)

// Single runs a synchronous training job in one process, with one in-memory copy of the parameters and no servers,
// messages or checkpoints. It uses the same replicas, records and kernels as a distributed job and produces a
// bit-for-bit identical model, which makes it the baseline for measuring communication overhead.
type Single struct {
	objective
	trainer *single.Trainer
}

// OpenSingle loads the data of a train step and initializes its model.
func OpenSingle(ctx context.Context, step Step) (*Single, error) {
	config, err := workflow.DecodeTrain(step.Spec.GetConfig())
	if err != nil {
		return nil, err
	}
	if config.Catalog != nil {
		return nil, errors.New("single-process training does not support a catalog")
	}
	if config.Model.Trees != nil {
		return nil, errors.New("single-process training does not support trees")
	}
	step.Cache, step.Blocks = nil, nil      // The table is then garbage collected with the Single.
	config.ModelParallel = model.Parallel{} // Sharding does not affect the result.
	o, err := openObjective(ctx, step, &config)
	if err != nil {
		return nil, err
	}
	if o.async || o.local != nil || o.codec != codec.None || o.precision != codec.Bits32 || trainspec.GuardOf(&config).Active() || config.StopAfter > 0 {
		return nil, errors.New("single-process training requires 'mode: sync' and does not support 'codec', 'transfer_precision', " +
			"'clip_norm', 'stop_after' or 'non_finite: skip'")
	}
	optimizer, err := optim.New(config.Optimizer)
	if err != nil {
		return nil, err
	}
	rowOptimizer, err := config.Table.New(config.Optimizer)
	if err != nil {
		return nil, err
	}
	if t := config.Table; t.AdmitAfter > 1 || t.ExpireAfter > 0 || (t.Precision != "" && t.Precision != "fp32") {
		return nil, errors.New("single-process training does not support 'admit_after', 'expire_after' or 'precision'; remove them from the 'table' settings")
	}
	e := config.Data.Schema.Edition
	return &Single{o, single.New(o.model, o.table.Keys(), o.plan.Seed, optimizer.ForEdition(e), rowOptimizer.ForEdition(e))}, nil
}

// Records returns the number of records that Train processes over all epochs.
func (sg *Single) Records() int { return sg.plan.Records * sg.plan.Epochs }

// Train trains to the last version and returns the model digest.
func (sg *Single) Train(ctx context.Context) (digest string, err error) {
	replicas := make([]uint32, sg.plan.Replicas)
	for i := range replicas {
		replicas[i] = uint32(i)
	}
	s := newReplicaSet(&sg.objective, replicas)
	err = sg.trainer.Train(ctx, sg.plan.Steps(), func(t uint64) (dense, rows []float32, scale float32, err error) {
		if s.prefetch != nil {
			values := s.prepare(t)[0].Values
			sg.trainer.Gather(s.prefetch.all, values)
		}
		contributions, err := s.compute(t, sg.trainer.Parameters)
		if err != nil {
			return nil, nil, 0, err
		}
		sum := &contributions[0] // All replicas are local, so there is one contribution.
		if s.prefetch != nil {
			rows = sum.Tables[0].Values
		}
		return sum.Gradient, rows, 1 / float32(sum.Records), nil
	})
	if err != nil {
		return "", err
	}
	return sg.trainer.Digest(), nil
}
