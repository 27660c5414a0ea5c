package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/probe"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// All workers build a user's model at the same time, and ask for more memory before they run it. After that, only the
// first worker of the assignment checks the model and stores its description.

// awaitDescription returns the job's description, or blob.ErrNotFound once it is this worker's turn to store it.
func awaitDescription(ctx context.Context, store blob.Store, o *orderState, taskID, key string) (modelspec.Description, error) {
	const minPause, maxPause = 5 * time.Millisecond, 250 * time.Millisecond
	for pause := minPause; ; pause = min(pause+pause/4, maxPause) {
		d, err := modelspec.Read(ctx, store, key)
		if workers := o.latest().GetWorkers(); !errors.Is(err, blob.ErrNotFound) || (len(workers) > 0 && workers[0].GetTaskId() == taskID) {
			return d, err
		}
		if !wait.Sleep(ctx, pause) {
			return d, context.Cause(ctx)
		}
	}
}

// startFirst adds the first process to the pool. It returns the job's description and the description that the process
// reports.
func (pool *processPool) startFirst(
	ctx context.Context, step Step, o *orderState, config *workflow.TrainConfig, key string,
) (d modelspec.Description, desc *program.Description, err error) {
	require := func(size program.Size) error {
		if config.Model.Class == "" {
			return nil
		}
		load := pool.load(size, pool.share(config.Workers))
		return cmp.Or(requireFit(step.Spec, load), requireMemory(step.Spec, load))
	}
	var limit int64
	switch d, err = modelspec.Read(ctx, pool.store, key); {
	case err == nil:
		if err := require(program.SizeOf(&d.Layout)); err != nil {
			return d, nil, err
		}
	case !errors.Is(err, blob.ErrNotFound):
		return d, nil, err
	case step.Spec.GetMemoryGrows():
		limit = program.BuildLimit(int64(step.Spec.GetResources().GetMemoryBytes()))
	default: // The limit is for requireFit.
		limit = int64(step.Spec.GetResources().GetMemoryBytes()) / 2
	}
	readErr := err
	first, err := pool.build(ctx, limit, require)
	if err != nil {
		return d, nil, err
	}
	if err = readErr; err != nil && config.Model.Class != "" { // Other programs have no check to share.
		d, err = awaitDescription(ctx, pool.store, o, step.Spec.GetTaskId(), key)
	}
	if err == nil {
		pool.adopt(d)
		desc, err = pool.join(ctx, first)
	} else if errors.Is(err, blob.ErrNotFound) {
		d, desc, err = pool.describe(ctx, step, config, first, key, require)
	}
	if err == nil && desc.UnsharedBytes > 0 {
		pool.unsharedBytes = desc.UnsharedBytes
		err = require(program.SizeOf(&desc.Layout))
	}
	if err != nil {
		_ = first.Close() // err is more informative.
		return d, nil, err
	}
	if d.Layout.Base != desc.Layout.Base { // Another worker stored other frozen values first.
		_ = first.Close() // It has computed nothing.
		return pool.startFirst(ctx, step, o, config, key)
	}
	if err := pool.compareNumerics(ctx, first); err != nil {
		_ = first.Close() // It has computed nothing.
		return d, nil, err
	}
	pool.adopt(d)
	pool.add(first)
	return d, desc, nil
}

// adopt makes the processes that start from now on follow the job's description.
func (pool *processPool) adopt(d modelspec.Description) {
	pool.base = d.Layout.Base
	pool.findings = d.Findings
	pool.config.SeparateBase = false
}

// build starts the first process and has it build the model, unless require rejects its size. See program.Build for limit.
func (pool *processPool) build(ctx context.Context, limit int64, require func(program.Size) error) (*program.Program, error) {
	p, err := pool.launch(ctx, 0)
	if err != nil {
		return nil, err
	}
	size, isBuilt, err := p.Build(ctx, limit)
	if err = operator.ProgramError(err); err == nil {
		err = require(size)
	}
	if err == nil && isBuilt {
		return p, nil
	}
	_ = p.Close() // It has computed nothing.
	if err != nil {
		return nil, err
	}
	return pool.build(ctx, 0, require) // The constructor keeps only a part of what it creates.
}

// launch starts the process with the given index.
func (pool *processPool) launch(ctx context.Context, index int) (*program.Program, error) {
	config := pool.config
	if pool.gpus > 0 {
		config.Device = gpuName(index)
	}
	p, err := program.Start(ctx, config)
	return p, operator.ProgramError(err)
}

// start starts a further process and checks its layout. The caller adds it to the pool.
func (pool *processPool) start(ctx context.Context, index int) (*program.Program, error) {
	p, err := pool.launch(ctx, index)
	if err != nil {
		return nil, err
	}
	desc, err := pool.join(ctx, p)
	if err == nil {
		err = pool.checkLayout(&desc.Layout)
	}
	if err == nil {
		err = pool.compareNumerics(ctx, p)
	}
	if err != nil {
		_ = p.Close() // err is more informative.
		return nil, err
	}
	return p, nil
}

// compareNumerics compares the probe of a process with the job's, before the process computes a gradient.
func (pool *processPool) compareNumerics(ctx context.Context, p *program.Program) error {
	result, err := p.Probe()
	if err != nil {
		return operator.ProgramError(err)
	}
	return pool.numerics.Compare(ctx, result)
}

// numerics returns the check that compares the numerics of the job's processes, or nil if the job has no such check.
func (t *trainer) numerics() *probe.Check {
	if t.pool != nil {
		return t.pool.numerics
	}
	if t.scripts != nil {
		return t.scripts.numerics
	}
	return nil
}

// join prepares a process for a job that has a description.
func (pool *processPool) join(ctx context.Context, p *program.Program) (desc *program.Description, err error) {
	if err = pool.loadBase(ctx, p); err == nil {
		desc, err = p.Join(ctx, pool.findings)
	}
	if err == nil {
		err = p.Release()
	}
	return desc, operator.ProgramError(err)
}

// describe checks the model in a process and stores its description, unless another worker has stored one meanwhile.
func (pool *processPool) describe(
	ctx context.Context, step Step, config *workflow.TrainConfig, p *program.Program, key string, require func(program.Size) error,
) (d modelspec.Description, desc *program.Description, err error) {
	if err := pool.createBase(ctx, p); err != nil {
		return d, nil, operator.ProgramError(err)
	}
	if err = pool.loadBase(ctx, p); err == nil {
		desc, err = p.Describe(ctx)
	}
	if err != nil {
		return d, nil, operator.ProgramError(err)
	}
	if err := desc.Layout.Processing.Seal(pool.config.Program, step.Spec.GetFolder().GetCode().GetDigest()); err != nil {
		return d, nil, err
	}
	if err := require(program.SizeOf(&desc.Layout)); err != nil {
		return d, nil, err
	}
	d.Layout = desc.Layout
	if pool.config.MaxRecords > 0 {
		d.Findings, d.Notes = desc.Findings, desc.Notes
	}
	if err := describeTables(ctx, step, config, pool.earlier, key, &d); err != nil {
		return d, nil, err
	}
	if err := pool.storeStart(ctx, key, p, desc, &d.Layout); err != nil {
		return d, nil, operator.ProgramError(err)
	}
	if err := storeContents(ctx, pool.store, p, desc, &d.Layout); err != nil {
		return d, nil, err
	}
	if d, err = modelspec.Publish(ctx, pool.store, key, d); err != nil {
		return d, nil, err
	}
	desc.Start = nil
	debug.FreeOSMemory() // The programs need the memory of the graph's weights, which the Go heap would retain.
	return d, desc, operator.ProgramError(p.Release())
}

// storeStart stores a program's initial parameters, or the initial parameters of a fork's parent in their place, and
// records them in layout.
func (pool *processPool) storeStart(ctx context.Context, key string, p *program.Program, desc *program.Description, layout *model.Layout) error {
	if layout.Stages == nil {
		if err := pool.parent.CopyStart(ctx, layout, desc.Start, 0); err != nil {
			return err
		}
		return modelspec.WriteStart(ctx, pool.store, key, layout, desc.Start)
	}
	stages := layout.StageRanges()
	return modelspec.WriteStages(ctx, pool.store, key, layout, func(stage int) ([]float32, error) {
		values, err := p.StageStart(stage)
		if err != nil {
			return nil, err
		}
		return values, pool.parent.CopyStart(ctx, layout, values, stages[stage].First)
	})
}

// storeContents stores a program's base and ONNX graph, and records them in layout. It follows storeStart.
func storeContents(ctx context.Context, store blob.Store, p *program.Program, desc *program.Description, layout *model.Layout) error {
	desc.IsStored = true
	if base := p.Base(); len(base) > 0 {
		if _, err := cas.New(store).Put(ctx, base); err != nil {
			return fmt.Errorf("store the model's frozen weights: %w", err)
		}
	}
	if layout.Vector > 0 {
		return storeTowers(ctx, store, p, desc, layout)
	}
	graph, reason, err := p.Graph(ctx, desc)
	layout.NoNetwork = reason
	if err != nil || reason != "" {
		return operator.ProgramError(err)
	}
	ref, err := cas.New(store).Put(ctx, graph)
	if err != nil {
		return fmt.Errorf("store the model's graph: %w", err)
	}
	layout.Network = ref.Digest
	return nil
}

// shareOf returns the most replicas that a worker of a complete job has.
func shareOf(replicas, workers int) int { return (replicas + workers - 1) / max(workers, 1) }

// share is shareOf for the pool's job. It counts each shard of a replica.
func (pool *processPool) share(workers int) int {
	return shareOf(pool.replicas*max(pool.config.PipelineShards, 1), workers)
}

// load returns the work of this worker with the given number of replicas, or shards of replicas.
func (pool *processPool) load(size program.Size, replicas int) program.Load {
	return program.Load{
		Size: size, Replicas: replicas, Shards: pool.config.PipelineShards, OwnShards: shareOf(replicas, pool.replicas),
		Processes: min(replicas, pool.maxProcs), IsIsolated: uid.FromEnv() != nil,
		UnsharedBytes: pool.unsharedBytes, IsGraphless: pool.config.Schema.Unlabeled || len(pool.config.Schema.Raw) > 0,
	}
}

// requireFit refuses a module with stages if its parameters and gradients alone exceed the memory that the user has set.
// Other modules are not refused, because a node without cgroups may allow them more than they have asked for.
func requireFit(spec *weirv1.TaskSpec, load program.Load) error {
	memory := int64(spec.GetResources().GetMemoryBytes())
	shards := int64(1)
	if load.Stage > 0 {
		shards = int64(load.Shards)
	}
	needed := int64(load.OwnShards+load.Replicas) * load.Trained / shards
	if !load.HasStages || spec.GetMemoryGrows() || memory == 0 || needed <= memory {
		return nil
	}
	return Permanent(fmt.Errorf("the parameters and gradients of a worker alone take %d MiB, but resources.memory is %d MiB; raise it, "+
		"or divide the module among more workers with model_parallel: {split: pipeline, shards: N}", needed>>20, memory>>20))
}

// requireMemory asks for a larger reservation if the default is too small for a load. It asks for an eighth more than
// the estimate, so that a slightly higher estimate causes no second request.
func requireMemory(spec *weirv1.TaskSpec, load program.Load) error {
	bytes := program.TrainingBytes(load)
	var transfer int64
	if load.Processes > 0 && load.Stage == 0 { // A module can overlap its transfers, if its servers turn out to be on other nodes.
		transfer = training.TransferBytes(load.Trained, load.Replicas)
	}
	if operator.RequireMemory(spec, max(bytes, transfer)) == nil {
		return nil
	}
	return operator.RequireMemory(spec, max(bytes+bytes/8, transfer))
}

// requireMemory asks for a larger reservation if the default is too small for this worker's scripts. scriptBytes is as
// in program.Load.
func (s *scriptPool) requireMemory(spec *weirv1.TaskSpec, layout *model.Layout, scriptBytes uint64) error {
	replicas := shareOf(s.config.Replicas, s.config.Workers)
	return requireMemory(spec, program.Load{Size: program.SizeOf(layout), Replicas: replicas, ScriptBytes: int64(scriptBytes)})
}
