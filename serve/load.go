package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/serve/route"
)

const (
	// A version's memory estimate is entryOverheadBytes, plus descriptionFactor per byte of its description, plus its
	// weights.
	entryOverheadBytes = 8 << 10
	descriptionFactor  = 5
)

// read loads a version from the blob store and returns it with its memory use. It calls reserve before it reads the
// weights.
func (c *modelCache) read(ctx context.Context, version *weirv1.ServedVersion, reserve func(neededBytes int64) error) (*loadedModel, int64, error) {
	if version.GetPoint() != "" {
		return c.readCheckpoint(ctx, version, reserve)
	}
	description, err := c.store.Get(ctx, path.Join(version.GetPrefix(), model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, 0, err
	}
	bundle, m, err := model.UnmarshalDescription(description)
	if err != nil {
		if d, parseErr := foreign.Parse(description); parseErr == nil {
			return c.readImported(ctx, version, d, reserve)
		}
		return nil, 0, err
	}
	if digest := version.GetDigest(); digest != "" && digest != bundle.Digest {
		return nil, 0, fmt.Errorf("%s: model digest mismatch: got %s, expected %s", version.GetPrefix(), bundle.Digest, digest)
	}
	if startsProgram(bundle) { // Refuse early, or the pool would first grow for the program.
		if err := c.admitUserCode(version); err != nil {
			return nil, 0, err
		}
	}
	file := path.Join(version.GetPrefix(), model.WeightsFile)
	size, err := c.sizeOf(ctx, file)
	if err != nil {
		return nil, 0, err
	}
	neededBytes := entryOverheadBytes + descriptionFactor*int64(len(description)) + m.MemoryBytes(size) + program.InferenceBytes(bundle.Spec.Program)
	neededBytes += catalogBytes(bundle, m)
	if startsProgram(bundle) && version.GetNoProgram() {
		return nil, 0, &refusalError{neededBytes}
	}
	part, err := c.partOf(version, m)
	if err != nil {
		return nil, 0, err
	}
	if bundle.RowFiles != nil {
		fixedBytes, tableBytes := neededBytes, int64(0)
		for _, files := range bundle.AllRowFiles() {
			neededBytes += part.FileBytes(files)
			tableBytes += rowfile.Part{Count: 1}.FileBytes(files)
		}
		err = withTableSize(reserve(neededBytes), tableBytes, fixedBytes)
	} else {
		err = reserve(neededBytes)
	}
	if err != nil {
		return nil, 0, err
	}
	weights, err := c.store.Get(ctx, file, size)
	if err != nil {
		return nil, 0, err
	}
	if err := bundle.TakeWeights(m, weights); err != nil {
		return nil, 0, err
	}
	if bundle.RowFiles != nil || part.Count > 1 {
		l, err := c.newExported(ctx, version, part, bundle, m)
		return l, neededBytes, err
	}
	l, err := c.newNative(ctx, version, version.GetPrefix(), bundle, m)
	return l, neededBytes, err
}

// startsProgram reports whether a trained model predicts in a separate program.
func startsProgram(bundle *model.Bundle) bool {
	p := bundle.Spec.Program
	return p != nil && p.Layout.Network == ""
}

// readCheckpoint is like read for a checkpoint of a training job.
func (c *modelCache) readCheckpoint(ctx context.Context, version *weirv1.ServedVersion, reserve func(neededBytes int64) error) (*loadedModel, int64, error) {
	point, ok := model.ParsePoint(version.GetPoint())
	if !ok {
		return nil, 0, fmt.Errorf("invalid checkpoint name %q", version.GetPoint())
	}
	dir := version.GetPrefix()
	if dir == "" {
		var err error
		if dir, err = reader.Find(ctx, c.store, point); err != nil {
			return nil, 0, asNotFound(err)
		}
	}
	manifest, bundle, m, err := reader.Open(ctx, c.store, dir, point)
	if err != nil {
		return nil, 0, asNotFound(err)
	}
	if digest := version.GetDigest(); digest != "" && digest != bundle.Digest {
		return nil, 0, fmt.Errorf("checkpoint %s: model digest mismatch: got %s, expected %s", point, bundle.Digest, digest)
	}
	if startsProgram(bundle) && version.GetNoProgram() {
		return nil, 0, cmp.Or(c.admitUserCode(version), error(&refusalError{program.InferenceBytes(bundle.Spec.Program)}))
	}
	part, err := c.partOf(version, m)
	if err != nil {
		return nil, 0, err
	}
	if part.Count > 1 || reader.HasLargeTables(manifest, bundle, m) {
		return c.readChunked(ctx, version, part, reader.Checkpoint{Manifest: manifest, Bundle: bundle, Model: m}, reserve)
	}
	neededBytes := entryOverheadBytes + reader.MemoryBytes(manifest, m) + program.InferenceBytes(bundle.Spec.Program) + catalogBytes(bundle, m)
	if err := reserve(neededBytes); err != nil {
		return nil, 0, err
	}
	table, err := reader.ReadAfter(ctx, c.store, manifest, bundle, m, c.tableOf(bundle.Training))
	if err != nil {
		return nil, 0, asNotFound(err)
	}
	l, err := c.newNative(ctx, version, "", bundle, m)
	if err == nil {
		l.workflow = bundle.Name
		l.trainingJob = bundle.Training
		l.table = table
	}
	return l, neededBytes, err
}

// tableOf returns the embedding tables of the training job's most recently loaded checkpoint, or nil if it has none or
// was evicted.
func (c *modelCache) tableOf(trainingJob string) reader.Tables {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tables[trainingJob]
}

// asNotFound converts the error for a missing checkpoint to status 404. It returns other errors unchanged.
func asNotFound(err error) error {
	if notFound, ok := errors.AsType[*reader.NotFoundError](err); ok {
		return protocol.Errorf(http.StatusNotFound, "%s", notFound.Message)
	}
	return err
}

func (c *modelCache) readImported(
	ctx context.Context, version *weirv1.ServedVersion, d *foreign.Description, reserve func(neededBytes int64) error,
) (*loadedModel, int64, error) {
	hasProgram := route.RuntimeIsProgram(d.Runtime)
	if hasProgram {
		if err := c.admitUserCode(version); err != nil {
			return nil, 0, err
		}
	}
	neededBytes := entryOverheadBytes + 2*d.Bytes() // The weights are repacked for matrix multiplication while the files are still in memory.
	if hasProgram && version.GetUndeployed() {      // The process of a deployment is sized for its runtime in advance.
		neededBytes += runtimeBytes(d.Runtime)
	}
	if hasProgram && version.GetNoProgram() {
		return nil, 0, &refusalError{neededBytes}
	}
	if err := reserve(neededBytes); err != nil {
		return nil, 0, err
	}
	var defect string
	cfg := c.runtimes
	cfg.OnDefect = func(found string) { defect = found }
	m, err := imported.Load(ctx, cfg, version)
	if err != nil {
		return nil, 0, err
	}
	l := newImported(m, version.GetDigest())
	l.hasProgram = hasProgram
	l.defect = defect
	l.monitorImported(d.Baseline, d.OutputBaseline)
	return l, max(neededBytes, entryOverheadBytes+m.Bytes()), nil
}

func (c *modelCache) sizeOf(ctx context.Context, key string) (int64, error) {
	objects, err := c.store.List(ctx, key)
	for _, object := range objects {
		if object.Key == key {
			return object.Bytes, nil
		}
	}
	if err == nil {
		err = blob.NotFound(key)
	}
	return 0, err
}
