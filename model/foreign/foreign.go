// Package foreign describes imported models: their files, their runtime, and their inputs and outputs.
//
// The files are content-addressed objects in the blob store (see package cas). The model's directory holds only
// model.DescriptionFile, which refers to them. Start with Description.
package foreign

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/model/private"
)

// Versions of the description format. Each version is rejected by the releases that would misread it. Releases that
// support only native models reject format. Releases that would ignore a model.LockFile or the MethodsSetting reject
// formatLock. Releases that would ignore names or a decision threshold, or that lack Trees, reject formatTables. Releases
// that would ignore the ZeroSetting reject formatSparse. Releases that would ignore the manifest format in
// ManifestSetting reject formatManifest. Releases that lack Transformers or the WeightsSetting reject formatSaved.
// Releases that would ignore the SavedSetting or ScoreNames reject formatSettings.
const (
	format         = 3
	formatLock     = 5
	formatTables   = 6
	formatSparse   = 9
	formatManifest = 10
	formatSaved    = 13
	formatSettings = 14
)

// Runtimes that execute imported models.
const (
	// ONNX is the built-in interpreter of package onnx, which runs in the serving process.
	ONNX = "onnx"
	// Trees evaluates LightGBM and XGBoost files, also in the serving process.
	Trees = "trees"
	// ONNXRuntime, Sklearn, Torch and Transformers run as Python subprocesses.
	ONNXRuntime  = "onnxruntime"
	Sklearn      = "sklearn"
	Torch        = "torch"
	Transformers = "transformers"
	// Kept means no runtime: the files are only stored, for MLflow clients.
	Kept = "mlflow"
)

// Runtimes lists the runtimes that can serve predictions.
var Runtimes = []string{ONNX, ONNXRuntime, Sklearn, Torch, Transformers, Trees}

// ONNXFile is the name of the main file of an ONNX model. Weights may be in other files.
const ONNXFile = "model.onnx"

// MethodsSetting lists which of the methods prepare and finish the Torch runtime calls. They are detected at
// registration, so a model from an earlier release has none, whatever methods its module defines.
const MethodsSetting = "methods"

// WeightsSetting is the file with the state dict of a Torch model, if its manifest names one.
const WeightsSetting = "weights"

// SavedSetting, if it is not empty, makes the Torch and Transformers runtimes apply the settings in a model's files that
// release 1.2.0 ignored. Without it, they warn of those settings, so that a version keeps its predictions.
const SavedSetting = "saved_settings"

// ZeroSetting, if it is not empty, makes the Trees runtime treat zero as a missing value.
const ZeroSetting = "zero_as_missing"

// ManifestSetting is the format of a Sklearn model's manifest, if earlier runtimes would serve the model differently.
const ManifestSetting = "manifest"

// Description defines an imported model. Equal descriptions denote the same model.
type Description struct {
	Format int `json:"format"`
	// Runtime is one of Runtimes, or Kept.
	Runtime string `json:"runtime"`
	// Files maps slash-separated paths, relative to the model's directory, to their content.
	Files map[string]cas.File `json:"files"`
	// Records is the batch size that the model accepts, or 0 for any. For a model with a dynamic first axis, 1 means
	// that its outputs depend on the other records of a batch.
	Records int `json:"records,omitempty"`
	// Settings configures the runtime.
	Settings map[string]string `json:"settings,omitempty"`
	// Signature describes the model's inputs and outputs.
	Signature *model.Signature `json:"signature"`
	// Declared is the signature of the files, if columns, a label or classes were named at registration. Signature is
	// then derived from it.
	Declared *model.Signature `json:"declared,omitempty"`
	// ScoreNames replaces the labels or targets in the files of a model with independent scores; see DescribeScores.
	ScoreNames []string `json:"score_names,omitempty"`
	// Baseline describes a reference table, against which serving measures drift. It may be nil.
	Baseline *drift.Baseline `json:"baseline,omitempty"`
	// OutputBaseline describes the model's outputs for the reference table. It is nil if an earlier release registered
	// the model.
	OutputBaseline *drift.Outputs `json:"output_baseline,omitempty"`
	// Source is the origin of a logged model. It distinguishes versions with identical files from different runs.
	Source string `json:"source,omitempty"`
	// Reason explains why a model in a servable format is nevertheless Kept.
	Reason string `json:"reason,omitempty"`
	// WorkingCopies lists the code that the model imported at registration, but does not contain.
	WorkingCopies []WorkingCopy `json:"working_copies,omitempty"`
	// Verification holds the model's verification records, or nil. It is stored apart and is outside the digest; see
	// ReadVerification.
	Verification json.RawMessage `json:"-"`
}

// WorkingCopy is a Python package or module that is imported through an editable install.
type WorkingCopy struct {
	Module string `json:"module"`
	Path   string `json:"path"`
	// Fingerprint identifies its content. It is empty if that could not be read.
	Fingerprint string `json:"fingerprint"`
}

// Parse decodes and validates the description of a servable model.
func Parse(content []byte) (*Description, error) {
	d, err := parse(content)
	if err == nil && d.Runtime == Kept {
		return nil, errors.New(d.Unserved())
	}
	return d, err
}

// Unserved returns a message that explains why a Kept model cannot be served.
func (d *Description) Unserved() string {
	if d.Reason != "" {
		return "the model is stored for MLflow clients only and cannot be served: " + d.Reason
	}
	return "the model is stored for MLflow clients only and cannot be served; to serve it, log it with mlflow.onnx"
}

func parse(content []byte) (*Description, error) {
	d := new(Description)
	if err := json.Unmarshal(content, d); err != nil {
		return nil, fmt.Errorf("%s: %w", model.DescriptionFile, err)
	}
	if !slices.Contains([]int{format, formatLock, formatTables, formatSparse, formatManifest, formatSaved, formatSettings}, d.Format) {
		return nil, fmt.Errorf("%s has format version %d, but this release supports versions %d, %d, %d, %d, %d, %d and %d for imported models",
			model.DescriptionFile, d.Format, format, formatLock, formatTables, formatSparse, formatManifest, formatSaved, formatSettings)
	}
	if d.Runtime != Kept && !slices.Contains(Runtimes, d.Runtime) {
		return nil, fmt.Errorf("unknown runtime %q (available: %s)", d.Runtime, strings.Join(Runtimes, ", "))
	}
	if d.Runtime != Kept && (d.Signature == nil || len(d.Signature.Inputs) == 0 || len(d.Signature.Outputs) == 0) {
		return nil, errors.New("the model has no inputs or no outputs")
	}
	if s := d.Signature; s != nil && !hasValidMatrix(s) {
		return nil, fmt.Errorf("the model's first %d inputs are not the columns of a numeric matrix", s.Numbers)
	}
	if s := d.Signature; s != nil {
		if err := s.Decision.Check(len(s.Classes)); err != nil {
			return nil, err
		}
	}
	if d.Records < 0 {
		return nil, fmt.Errorf("invalid maximum batch size %d", d.Records)
	}
	if len(d.Files) == 0 {
		return nil, errors.New("the model has no files")
	}
	for name, file := range d.Files {
		if !fs.ValidPath(name) || name == "." || strings.Contains(name, `\`) || file.Folder {
			return nil, fmt.Errorf("%q is not a valid model file name", name)
		}
		if err := cas.CheckDigest(file.Digest); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return d, nil
}

// hasValidMatrix reports whether the inputs that a request may send as one tensor are numbers of one type.
func hasValidMatrix(s *model.Signature) bool {
	return s.Numbers >= 0 && s.Numbers <= len(s.Inputs) && !slices.ContainsFunc(s.Inputs[:s.Numbers], func(p model.Port) bool {
		return len(p.Shape) > 0 || p.Datatype == model.DatatypeText || p.Datatype != s.Inputs[0].Datatype
	})
}

// Marshal returns the canonical JSON encoding of the description.
func (d *Description) Marshal() ([]byte, error) {
	d.Format = format
	if _, isLocked := d.Files[model.LockFile]; isLocked || d.Settings[MethodsSetting] != "" {
		d.Format = formatLock
	}
	if d.Runtime == Trees || d.Declared != nil || d.Baseline != nil || (d.Signature != nil && d.Signature.Decision != nil) {
		d.Format = formatTables
	}
	if d.Settings[ZeroSetting] != "" {
		d.Format = formatSparse
	}
	if d.Settings[ManifestSetting] != "" {
		d.Format = formatManifest
	}
	if d.Runtime == Transformers || d.Settings[WeightsSetting] != "" {
		d.Format = formatSaved
	}
	if d.Settings[SavedSetting] != "" || len(d.ScoreNames) > 0 {
		d.Format = formatSettings
	}
	return json.MarshalIndent(d, "", "  ")
}

// Bytes returns the total size of the files.
func (d *Description) Bytes() (total int64) {
	for _, file := range d.Files {
		total += file.Bytes
	}
	return total
}

// Register stores the description of a model whose files are already uploaded, and returns the value to register as a
// model version. Its digest names an object that references the files, which protects them from garbage collection as
// long as the digest is referenced.
func Register(ctx context.Context, store blob.Store, name string, d *Description) (model.Exported, error) {
	content, err := d.Marshal()
	if err != nil {
		return model.Exported{}, err
	}
	verification := d.Verification
	if d, err = parse(content); err != nil {
		return model.Exported{}, err
	}
	var requirements []string
	for _, file := range d.Files {
		requirements = append(requirements, file.Digest)
	}
	slices.Sort(requirements)
	requirements = slices.Compact(requirements)
	objects := cas.New(store)
	if missing, err := objects.Missing(ctx, requirements); err != nil {
		return model.Exported{}, err
	} else if len(missing) > 0 {
		return model.Exported{}, fmt.Errorf("digest %s not found; upload the file first", missing[0])
	}
	ref, err := objects.Put(ctx, content, requirements...)
	if err != nil {
		return model.Exported{}, err
	}
	exported := model.Exported{Name: name, Prefix: path.Join("models", name, ref.Digest[:16]), Digest: ref.Digest, Runtime: d.Runtime}
	if verification != nil { // Store the records first, so that the model never loads without them.
		if err := store.Put(ctx, exported.Prefix+private.Verification, verification); err != nil {
			return exported, err
		}
	}
	key := path.Join(exported.Prefix, model.DescriptionFile)
	if created, err := store.Create(ctx, key, content); err != nil || created {
		return exported, err
	}
	// Refresh the timestamp: a concurrent garbage collection that listed the versions before this one was added keeps
	// only recent objects.
	if _, err := store.Touch(ctx, key); err != nil {
		return exported, err
	}
	existing, err := store.Get(ctx, key, model.MaxDescriptionBytes)
	// Rewrite the file if it was just collected or is corrupt. The key is content-addressed, so any difference is
	// corruption.
	if blob.IsLost(err) || (err == nil && !bytes.Equal(existing, content)) {
		err = store.Put(ctx, key, content)
	}
	return exported, err
}

// Read returns the description of a registered model, which may be Kept.
func Read(ctx context.Context, store blob.Store, prefix string) (*Description, error) {
	content, err := store.Get(ctx, path.Join(prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return nil, err
	}
	d, err := parse(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", prefix, err)
	}
	return d, nil
}

// Fetch downloads the model's files into an existing directory.
func (d *Description) Fetch(ctx context.Context, store blob.Store, dir string) error {
	objects := cas.New(store)
	for name, file := range d.Files {
		target := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return err
		}
		if err := objects.Fetch(ctx, file, target); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
