package operator

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
)

// readTrained loads a trained model with its parameters, embedding rows and ONNX graph, and verifies its digest. A large
// table is read and verified at its first lookup, so use Bundle.TableAt instead of Bundle.Rows.
func readTrained(ctx context.Context, step Step, t model.Trained) (*model.Bundle, *model.Model, error) {
	if t.Prefix != "" {
		return readExported(ctx, step, t)
	}
	m, err := model.New(t.Spec, t.Schema)
	if err != nil {
		return nil, nil, Permanent(err)
	}
	if err := requireModelMemory(step, t.Spec, m); err != nil {
		return nil, nil, err
	}
	manifest, err := checkpoint.Read(ctx, step.Store, t.Checkpoint)
	if err != nil {
		return nil, nil, trainedError(ctx, step, t, err)
	}
	bundle := &model.Bundle{Digest: t.Digest, Decision: t.Decision, Spec: t.Spec, Schema: t.Schema, Parallel: t.Parallel}
	read := reader.Read
	if t.Spec.Program.IsPipeline() {
		read = reader.ReadMapped
	} else if streamsTablesOf(step, manifest, bundle, m) {
		read = reader.ReadLarge
	}
	if err := read(ctx, step.Store, manifest, bundle, m); err != nil {
		return nil, nil, trainedError(ctx, step, t, err)
	}
	return bundle, m, CheckpointError(reader.Network(ctx, step.Store, "", bundle, m))
}

// trainedError is CheckpointError for the checkpoint of t. If that is damaged, the next run trains again.
func trainedError(ctx context.Context, step Step, t model.Trained, err error) error {
	if errors.Is(err, checkpoint.ErrDamaged) {
		reader.Suspect(ctx, step.Store, t.Checkpoint)
	}
	return CheckpointError(err)
}

// readExported is readTrained for an exported model.
func readExported(ctx context.Context, step Step, t model.Trained) (*model.Bundle, *model.Model, error) {
	description, err := step.Store.Get(ctx, path.Join(t.Prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, nil, CheckpointError(err)
	}
	bundle, m, err := model.UnmarshalDescription(description)
	if err != nil {
		return nil, nil, Permanent(fmt.Errorf("read %s: %w", t.Prefix, err))
	}
	if err := requireModelMemory(step, bundle.Spec, m); err != nil {
		return nil, nil, err
	}
	var weights []byte
	if bundle.Spec.Program.IsPipeline() {
		weights, err = reader.MapWeights(ctx, step.Store, t.Prefix, bundle)
	} else {
		weights, err = step.Store.Get(ctx, path.Join(t.Prefix, model.WeightsFile), model.MaxWeightsBytes)
	}
	if err != nil {
		return nil, nil, CheckpointError(err)
	}
	if err := bundle.TakeWeights(m, weights); err != nil {
		return nil, nil, Permanent(fmt.Errorf("read %s: %w; %s", t.Prefix, err, blob.Remedy(t.Prefix)))
	}
	if bundle.ParametersDigest() != t.ParametersDigest() {
		return nil, nil, Permanent(fmt.Errorf("%s: model digest mismatch: expected %.12s… (from the export), got %.12s…", t.Prefix, t.Digest, bundle.Digest))
	}
	var readers []model.RowReader
	for _, files := range bundle.AllRowFiles() {
		readers = append(readers, reader.CopyRowFiles(step.Store, t.Prefix, files))
	}
	bundle.SetRowReaders(readers)
	bundle.Digest, bundle.Decision = t.Digest, t.Decision // A step may have chosen another threshold since the export.
	return bundle, m, CheckpointError(reader.Network(ctx, step.Store, t.Prefix, bundle, m))
}

// startProgram starts the program of a model that has no ONNX graph, and installs it as b.Network until stop is called.
// It does nothing for other models. An empty device means the CPU.
func startProgram(ctx context.Context, step Step, b *model.Bundle, device string) (stop func(), err error) {
	p := b.Spec.Program
	if p == nil || b.Network != nil {
		return func() {}, nil
	}
	reason := fmt.Sprintf("predictions must run %s, because the model has no ONNX graph: %s", p.Title(), p.Layout.WhyNoNetwork())
	if limit := step.Spec.GetResources().GetMemoryBytes(); p.Class != "" && limit > 0 && limit < program.FrameworkBytes {
		return nil, Permanent(fmt.Errorf("%s; PyTorch needs more memory than this step has, so set resources: {memory: 1GiB}", reason))
	}
	running, err := program.NewRunnerOn(ctx, device, b, nil)
	if err != nil {
		return nil, ProgramError(err)
	}
	b.Network = running
	return func() { _ = running.Close() }, nil // No prediction is pending.
}

// smallTableBytes is the size below which decoding a dataset is faster than syncing it to the disk cache.
const smallTableBytes = 4 << 20

// OpenTable loads the records of a dataset. Large datasets are mapped from the node's cache, so their memory is
// reclaimable. Without a cache they are held in memory, and a dataset that exceeds the task's limit is rejected up
// front rather than causing an OOM kill later. The caller must call release when it no longer uses the table.
func OpenTable(ctx context.Context, step Step, data dataloader.Dataset) (table *dataloader.Table, release func(), err error) {
	if data.Stream != nil {
		return nil, nil, Permanent(errors.New("data: only a train step can read a stream; use a split without 'follow'"))
	}
	data = data.WithBlocks(step.Blocks)
	if err := CheckTable(ctx, step, data); err != nil {
		return nil, nil, err
	}
	needed := data.TableBytes()
	allowed := int64(step.Spec.GetResources().GetMemoryBytes())
	var cacheErr *cache.Error
	if step.Cache != nil && needed >= smallTableBytes {
		table, release, err := step.Cache.Open(ctx, step.files().Of(data), data)
		if err == nil {
			return table, release, nil
		}
		if !errors.As(err, &cacheErr) {
			return nil, nil, DataError(err)
		}
		step.Logger.Warn("dataset cache unavailable; loading the dataset into memory", "error", err)
	}
	if allowed > 0 && needed > allowed {
		err := fmt.Errorf("%d records with %d features need %s of memory, but the task's limit is %s; "+
			"set resources: {memory: %s} in this step, or ignore some columns",
			data.Records, len(data.Schema.Features)+len(data.Schema.Categories), formatMemory(needed), formatMemory(allowed), formatMemory(needed+needed/4))
		if cacheErr != nil {
			return nil, nil, fmt.Errorf("%w; this memory is needed only because of an error in the %w", err, cacheErr)
		}
		return nil, nil, Permanent(err)
	}
	table, err = dataloader.Open(ctx, step.files().Of(data), data)
	if err != nil {
		return nil, nil, DataError(err)
	}
	return table, func() {}, nil
}

// formatMemory formats a number of bytes in the syntax of a resource spec, rounded up.
func formatMemory(bytes int64) string {
	const mebibyte, gibibyte = 1 << 20, 1 << 30
	if bytes < 10*gibibyte {
		return fmt.Sprintf("%dMiB", (bytes+mebibyte-1)/mebibyte)
	}
	return fmt.Sprintf("%dGiB", (bytes+gibibyte-1)/gibibyte)
}
