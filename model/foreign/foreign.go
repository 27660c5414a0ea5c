// Package foreign describes imported models: their files, their runtime, and their inputs and outputs.
//
// The files of such a model are objects in the blob store, which package object names by their content. Its folder has nothing but the
// DescriptionFile, as that of every model does. Start with Description.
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
)

// format is the number of the layout of descriptions. Programs that know our own models alone refuse it.
const format = 3

// The runtimes: what can run a model.
const (
	// ONNX runs the operators of package onnx, in the process that serves.
	ONNX = "onnx"
	// ONNXRuntime and Torch are programs of their own, in Python.
	ONNXRuntime = "onnxruntime"
	Torch       = "torch"
	// Kept is none: the files are there for programs that know them.
	Kept = "mlflow"
)

// Runtimes are all that answer requests.
var Runtimes = []string{ONNX, ONNXRuntime, Torch}

// ONNXFile is the model itself among the files of the runtimes for ONNX. Its weights may be in others.
const ONNXFile = "model.onnx"

// Description says what a model from elsewhere is. Equal descriptions are the same model.
type Description struct {
	Format int `json:"format"`
	// Runtime is one of the Runtimes.
	Runtime string `json:"runtime"`
	// Files has them by their paths in the folder of the model, with slashes.
	Files map[string]cas.File `json:"files"`
	// Records is how many records the model takes at once; 0 stands for any number. For a model with a dynamic
	// first axis, 1 means that its outputs depend on the other records of a batch.
	Records int `json:"records,omitempty"`
	// Settings are those of the runtime.
	Settings map[string]string `json:"settings,omitempty"`
	// Signature tells what the model takes and answers.
	Signature *model.Signature `json:"signature"`
	// Source says where a logged model came from: two versions with the same files may come from two runs.
	Source string `json:"source,omitempty"`
	// Reason says why a model is Kept although it has the form of one that could answer.
	Reason string `json:"reason,omitempty"`
}

// Parse reads and checks the description of a model that can answer.
func Parse(content []byte) (*Description, error) {
	d, err := parse(content)
	if err == nil && d.Runtime == Kept {
		return nil, errors.New(d.Unserved())
	}
	return d, err
}

// Unserved says why a model that is Kept answers no requests, and what to do.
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
	if d.Format != format {
		return nil, fmt.Errorf("%s has format version %d, but this release supports version %d for imported models", model.DescriptionFile, d.Format, format)
	}
	if d.Runtime != Kept && !slices.Contains(Runtimes, d.Runtime) {
		return nil, fmt.Errorf("unknown runtime %q (available: %s)", d.Runtime, strings.Join(Runtimes, ", "))
	}
	if d.Runtime != Kept && (d.Signature == nil || len(d.Signature.Inputs) == 0 || len(d.Signature.Outputs) == 0) {
		return nil, errors.New("the model has no inputs or no outputs")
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

// Marshal returns the description as JSON: equal ones have equal bytes.
func (d *Description) Marshal() ([]byte, error) {
	d.Format = format
	return json.MarshalIndent(d, "", "  ")
}

// Bytes is the size of all files.
func (d *Description) Bytes() (total int64) {
	for _, file := range d.Files {
		total += file.Bytes
	}
	return total
}

// Register writes the description of a model whose files are stored, and returns what a version of it is. The digest names an object that
// refers to the files, so they stay as long as somebody knows it.
func Register(ctx context.Context, store blob.Store, name string, d *Description) (model.Exported, error) {
	content, err := d.Marshal()
	if err != nil {
		return model.Exported{}, err
	}
	if d, err = parse(content); err != nil {
		return model.Exported{}, err
	}
	var needs []string
	for _, file := range d.Files {
		needs = append(needs, file.Digest)
	}
	slices.Sort(needs)
	needs = slices.Compact(needs)
	objects := cas.In(store)
	if missing, err := objects.Missing(ctx, needs); err != nil {
		return model.Exported{}, err
	} else if len(missing) > 0 {
		return model.Exported{}, fmt.Errorf("digest %s not found; upload the file first", missing[0])
	}
	ref, err := objects.Put(ctx, content, needs...)
	if err != nil {
		return model.Exported{}, err
	}
	exported := model.Exported{Name: name, Prefix: path.Join("models", name, ref.Digest[:16]), Digest: ref.Digest, Runtime: d.Runtime}
	key := path.Join(exported.Prefix, model.DescriptionFile)
	if created, err := store.Create(ctx, key, content); err != nil || created {
		return exported, err
	}
	// A garbage collection that has read the versions before this one is added spares only what is recent.
	if _, err := store.Touch(ctx, key); err != nil {
		return exported, err
	}
	existing, err := store.Get(ctx, key, model.MaxDescriptionBytes)
	// It was just collected, or it is damaged: the folder is named by the content.
	if errors.Is(err, blob.ErrNotFound) || err == nil && !bytes.Equal(existing, content) {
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

// Fetch lays the files of a model into a folder that exists.
func (d *Description) Fetch(ctx context.Context, store blob.Store, folder string) error {
	objects := cas.In(store)
	for name, file := range d.Files {
		target := filepath.Join(folder, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return err
		}
		if err := objects.Fetch(ctx, file, target); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
