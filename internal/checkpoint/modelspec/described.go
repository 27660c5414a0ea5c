// Package modelspec stores the model description that a user program reports. A training has many processes, and any of
// them may be replaced: all go by one description, that of the first worker which had one. It lies beside the
// checkpoints and goes with them. Whoever has a program calls Write, and the others call Read.
package modelspec

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"path"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// Description is what a program has said.
type Description struct {
	Layout model.Layout `json:"layout"`
	// Loop is what a program says of its training that has a loop of its own.
	Loop json.RawMessage `json:"loop,omitempty"`
}

const (
	// maxBytes bounds a description without its values: some hundred thousand tensors.
	maxBytes = 64 << 20
	// maxStartBytes bounds the values of version 0.
	maxStartBytes = 1 << 34
)

// Key names the description that a training needs. purpose has all that it follows from, so another program, other data or other arguments
// lead to another one.
func Key(taskID string, purpose any) (string, error) {
	parts := strings.Split(taskID, "/") // run, step and more
	if len(parts) < 3 {
		return "", fmt.Errorf("task %q does not belong to a step", taskID)
	}
	content, err := json.Marshal(purpose)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(content)
	return path.Join("checkpoints", parts[0], parts[1], "programs", hex.EncodeToString(sum[:16])), nil
}

// KeyOf is Key for the operator train. Its settings are those that the earlier model has changed, if there is one.
func KeyOf(spec *weirv1.TaskSpec, config *workflow.TrainConfig) (string, error) {
	program := *config.Model.Program
	program.Code, program.Layout = spec.GetFolder().GetCode().GetDigest(), nil
	return Key(spec.GetTaskId(), []any{program, config.Model.Loss, config.Data.Schema, spec.GetSeed()})
}

// Write stores a description with the values of version 0, unless there is one, and returns the one that counts.
func Write(ctx context.Context, store blob.Store, key string, d Description, start []float32) (Description, error) {
	content := raw.Bytes(start)
	sum := sha256.Sum256(content)
	d.Layout.Start = key + "/" + hex.EncodeToString(sum[:16])
	if _, err := store.Create(ctx, d.Layout.Start, content); err != nil {
		return d, fmt.Errorf("store the model's initial parameters: %w", err)
	}
	encoded, err := json.Marshal(d)
	if err != nil {
		return d, err
	}
	if len(encoded) > maxBytes {
		return d, fmt.Errorf("the model definition is too large: got %d bytes, the limit is %d", len(encoded), maxBytes)
	}
	created, err := store.Create(ctx, key+"/layout.json", encoded)
	if err != nil {
		return d, fmt.Errorf("store the model definition: %w", err)
	}
	if !created {
		return Read(ctx, store, key)
	}
	return d, nil
}

// Read returns a description, or blob.ErrNotFound if no program has given one yet.
func Read(ctx context.Context, store blob.Store, key string) (d Description, err error) {
	content, err := store.Get(ctx, key+"/layout.json", maxBytes)
	if err != nil {
		return d, err
	}
	if err := json.Unmarshal(content, &d); err != nil {
		return d, fmt.Errorf("%s: %w", key, err)
	}
	return d, nil
}

// ReadStart returns the values of version 0.
func ReadStart(ctx context.Context, store blob.Store, l *model.Layout) ([]float32, error) {
	content, err := store.Get(ctx, l.Start, maxStartBytes)
	if err != nil {
		return nil, fmt.Errorf("read the model's initial parameters: %w", err)
	}
	size := 0
	for _, t := range l.Tensors {
		size += t.Size()
	}
	if len(content) != 4*size {
		return nil, fmt.Errorf("initial parameter size mismatch: the model definition requires %d bytes, got %d", 4*size, len(content))
	}
	values := make([]float32, size)
	copy(raw.Bytes(values), content)
	return values, nil
}

// Take lets the settings of a training go by a description.
func (d Description) Take(config *workflow.TrainConfig) {
	program := *config.Model.Program
	program.Layout = &d.Layout
	config.Model.Program = &program
	config.Data.Schema = config.Data.Schema.Reading(d.Layout.Embeddings)
}
