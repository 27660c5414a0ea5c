package operator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
)

// openModel loads the value of a model setting for predictions on raw records. The caller must call stop.
func openModel(ctx context.Context, step Step, t model.Trained) (m scoring.Model, stop func(), err error) {
	return openModelFor(ctx, step, t, classesOrNumber)
}

// acceptedOutputs specifies which outputs of an imported model a step can use.
type acceptedOutputs int

const (
	classesOrNumber acceptedOutputs = iota
	anyOutputs                      // also embeddings, several labels and other tensors; see scoring.ImportedRaw
)

// openModelFor is like openModel for a step that accepts the given outputs.
func openModelFor(ctx context.Context, step Step, t model.Trained, accepted acceptedOutputs) (m scoring.Model, stop func(), err error) {
	switch {
	case t.Schema.Unlabeled:
		return nil, nil, Permanent(model.ErrNoPredictions)
	case t.File != "":
		return openModelFile(ctx, step, t.File, t.Decision, accepted)
	case t.Runtime != "":
		noteHiddenRecords(step, t.Prefix)
		return openImported(ctx, step, step.Store, t.Prefix, t.Decision, accepted)
	}
	bundle, layout, err := readTrained(ctx, step, t)
	if err != nil {
		return nil, nil, err
	}
	if stop, err = startVerified(ctx, step, t, bundle, layout); err != nil {
		return nil, nil, err
	}
	predictor, err := model.NewPredictor(bundle, layout)
	if err != nil {
		stop()
		return nil, nil, Permanent(err)
	}
	return scoring.Native(predictor), stop, nil
}

// openModelFile is openModel for a file output of a step. It registers the file in a temporary store, so that the model
// runs exactly as it would after an export.
func openModelFile(ctx context.Context, step Step, path string, decision *model.Decision, accepted acceptedOutputs) (m scoring.Model, stop func(), err error) {
	dir, err := os.MkdirTemp("", "weir-model-*")
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // A loaded model no longer reads the store.
	store, err := blob.Open(ctx, blob.DirectoryURL(filepath.Join(dir, "store")))
	if err != nil {
		return nil, nil, err
	}
	file, _ := source.StoredFile(path) // resolveSettings has checked it.
	settings, err := decodeSettings[struct {
		ZeroAsMissing *bool `json:"zero_as_missing"`
	}](step)
	if err != nil {
		return nil, nil, err
	}
	exported, err := importFile(ctx, step, file, importSettings{Name: "model", ZeroAsMissing: settings.ZeroAsMissing}, store)
	if err != nil {
		return nil, nil, err
	}
	return openImported(ctx, step, store, exported.Prefix, decision, accepted)
}

// openImported is openModel for a registered imported model. If decision is not nil, it replaces the model's own decision
// threshold.
func openImported(
	ctx context.Context, step Step, store blob.Store, prefix string, decision *model.Decision, accepted acceptedOutputs,
) (m scoring.Model, stop func(), err error) {
	d, err := foreign.Read(ctx, store, prefix)
	if err != nil {
		return nil, nil, CheckpointError(err)
	}
	if d.Runtime == foreign.Kept {
		return nil, nil, Permanent(errors.New(d.Unserved()))
	}
	if err := setDecision(d, decision); err != nil {
		return nil, nil, err
	}
	if err := RequireMemory(step.Spec, importedBytes(d.Runtime, d.Bytes())); err != nil {
		return nil, nil, err
	}
	noteUnusedGPUs(step, "Weir does not move an imported model to a GPU")
	if err := d.ReadScores(ctx, store); err != nil {
		return nil, nil, CheckpointError(err)
	}
	signature := *d.Signature
	file := d.Files[foreign.ONNXFile]
	if d.Runtime == foreign.ONNXRuntime && d.Declared == nil { // This runtime reports no classes.
		content, err := cas.New(store).Get(ctx, file.Digest, file.Bytes)
		if err != nil {
			return nil, nil, CheckpointError(err)
		}
		signature.Classes = onnx.Classes(content)
	}
	_, unrecognized := imported.FindOutputs(&signature, len(signature.Classes))
	isRaw := unrecognized != nil && accepted == anyOutputs
	cfg := imported.Config{
		Store: store, Logger: step.Logger, Warn: func(warning string) { step.Notes.Notef("%s", warning) },
		RefusesDefects: edition.Edition(step.Spec.GetEdition()).Has(edition.RefusedImports),
	}
	loaded, err := imported.Load(ctx, cfg, &weirv1.ServedVersion{Prefix: prefix})
	if err != nil {
		return nil, nil, fmt.Errorf("load the model: %w", loadError(CheckpointError(err)))
	}
	stop = func() { _ = loaded.Close() } // No prediction is pending.
	if isRaw {
		m, err = scoring.ImportedRaw(loaded, &signature)
	} else {
		m, err = scoring.Imported(loaded, &signature)
	}
	if err == nil {
		m, err = scoring.Described(m, d)
	}
	if err != nil {
		stop()
		return nil, nil, Permanent(err)
	}
	return m, stop, nil
}

// importedBytes estimates the memory of a step that runs an imported model.
func importedBytes(runtime string, fileBytes int64) int64 {
	bytes := 128<<20 + 4*fileBytes
	switch runtime {
	case foreign.Transformers:
		bytes += program.FrameworkBytes + 512<<20 // for the library and the activations
	case foreign.Torch:
		bytes += program.FrameworkBytes
	case foreign.ONNXRuntime, foreign.Sklearn:
		bytes += 128 << 20
	}
	return bytes
}
