// Package modelspec stores the model description that a user program reports. All processes of a training job,
// including replacements, must agree on it, so the first description written wins. It is stored and deleted with the
// checkpoints. Processes that run the program call Write, and the others call Read.
package modelspec

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// Description is the model definition reported by a program.
type Description struct {
	Layout model.Layout `json:"layout"`
	// Loop holds the training settings reported by a custom training loop.
	Loop json.RawMessage `json:"loop,omitempty"`
	// Findings and Notes are the results of a module's check. Without findings, each process runs the check itself.
	Findings json.RawMessage `json:"findings,omitempty"`
	Notes    []string        `json:"notes,omitempty"`
	// TableNotes are warnings about the embedding tables and their initial rows.
	TableNotes []string `json:"table_notes,omitempty"`
}

const (
	// maxBytes bounds an encoded description, excluding parameter values. It allows several hundred thousand tensors.
	maxBytes = 64 << 20
	// maxStartBytes bounds the initial parameters.
	maxStartBytes = 1 << 34
)

// Key returns the blob key of a training job's description. purpose must include every input that determines the
// description, so that a different program, dataset or arguments yield a different key.
func Key(taskID string, purpose any) (string, error) {
	parts := strings.Split(taskID, "/") // run, step, …
	if len(parts) < 3 {
		return "", fmt.Errorf("task %q does not belong to a step", taskID)
	}
	content, err := json.Marshal(purpose)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(content)
	return Prefix(parts[0]+"/"+parts[1]) + hex.EncodeToString(sum[:16]), nil
}

// Prefix returns the key prefix of all descriptions of a training job. training has the form "<run>/<step>".
func Prefix(training string) string { return "checkpoints/" + training + "/programs/" }

// KeyOf returns the Key for a train step. With a warm start, config must already be adapted to the base model.
func KeyOf(spec *weirv1.TaskSpec, config *workflow.TrainConfig) (string, error) {
	program := *config.Model.Program
	program.Code = spec.GetFolder().GetCode().GetDigest()
	program.Lock = ""
	program.Layout = nil
	purpose := []any{program, config.Model.Loss, config.Data.Schema, spec.GetSeed()}
	if config.Catalog != nil {
		purpose = append(purpose, config.Catalog.CatalogSpec)
	}
	if len(config.Embeddings) > 0 {
		purpose = append(purpose, config.Embeddings)
	}
	if config.ModelParallel.Split == model.SplitPipeline && config.Data.Schema.Edition.Has(encoding.ModulePipelines) {
		purpose = append(purpose, model.SplitPipeline)
	}
	// Only a job with several shards checks that its stages are isolated, and a retry may add shards.
	if config.ModelParallel.Split == model.SplitPipeline && config.ModelParallel.Shards > 1 && config.Data.Schema.Edition.Has(encoding.VerifiedModules) {
		purpose = append(purpose, "sharded")
	}
	var from model.Exported // A warm start inherits the frozen tensors, and a retry may start from another model.
	if json.Unmarshal(config.From, &from) == nil && from.Digest != "" && config.Data.Schema.Edition.Has(encoding.FrozenBase) {
		purpose = append(purpose, from.Digest)
	}
	return Key(spec.GetTaskId(), purpose)
}

// Write stores a description and the initial parameters, unless key already has a description. It returns the stored
// description.
func Write(ctx context.Context, store blob.Store, key string, d Description, start []float32) (Description, error) {
	if err := WriteStart(ctx, store, key, &d.Layout, start); err != nil {
		return d, err
	}
	return Publish(ctx, store, key, d)
}

// WriteStart is the first half of Write. It stores the initial parameters and sets l.Start.
func WriteStart(ctx context.Context, store blob.Store, key string, l *model.Layout, start []float32) error {
	// The checksum in the blob key only distinguishes the parameters of workers that write concurrently, so a fast one
	// suffices. It is computed in pieces, because its assembly code cannot be preempted.
	content, table := raw.Bytes(start), crc32.MakeTable(crc32.Castagnoli)
	var ieee, castagnoli uint32
	for piece := range slices.Chunk(content, 256<<10) {
		ieee, castagnoli = crc32.Update(ieee, crc32.IEEETable, piece), crc32.Update(castagnoli, table, piece)
	}
	l.Start = fmt.Sprintf("%s/%016x%08x%08x", key, len(content), ieee, castagnoli)
	if _, err := store.Create(ctx, l.Start, content); err != nil {
		return fmt.Errorf("store the model's initial parameters: %w", err)
	}
	return nil
}

// Publish is the second half of Write.
func Publish(ctx context.Context, store blob.Store, key string, d Description) (Description, error) {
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

// Read returns the description at key, or blob.ErrNotFound if none has been written yet.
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

// ApplyTo updates config with the layout and embeddings of the description.
func (d Description) ApplyTo(config *workflow.TrainConfig) {
	program := *config.Model.Program
	program.Layout = &d.Layout
	config.Model.Program = &program
	if config.Model.Catalog == nil {
		config.Data.Schema = config.Data.Schema.Reading(d.Layout.Embeddings)
	} else { // All categories stay, because they identify items and users even without an embedding.
		config.Data.Schema.ListGaps = true
	}
}

// In a replicate step, the script also defines the optimizer and the length of training.

// KeyOfLoop returns the Key for a replicate step.
func KeyOfLoop(spec *weirv1.TaskSpec) (string, error) {
	config, err := decodeLoop(spec)
	if err != nil {
		return "", err
	}
	return Key(spec.GetTaskId(), []any{config.Command, config.Environment, config.Replicas, spec.GetFolder().GetCode().GetDigest(), spec.GetSeed()})
}

// Loop returns the training settings of a replicate step, or blob.ErrNotFound if no replica has reported them yet.
func Loop(ctx context.Context, store blob.Store, spec *weirv1.TaskSpec) (workflow.TrainConfig, error) {
	key, err := KeyOfLoop(spec)
	if err != nil {
		return workflow.TrainConfig{}, err
	}
	d, err := Read(ctx, store, key)
	if err != nil {
		return workflow.TrainConfig{}, err
	}
	return d.Training(spec)
}

// Training combines the step's settings with those that its script reported.
func (d Description) Training(spec *weirv1.TaskSpec) (workflow.TrainConfig, error) {
	config, err := decodeLoop(spec)
	if err != nil {
		return workflow.TrainConfig{}, err
	}
	var l workflow.Loop
	if err := json.Unmarshal(d.Loop, &l); err != nil {
		return workflow.TrainConfig{}, fmt.Errorf("the script's training settings: %w", err)
	}
	return config.Training(l, &d.Layout, edition.Edition(spec.GetEdition()))
}

func decodeLoop(spec *weirv1.TaskSpec) (config workflow.ReplicateConfig, err error) {
	if err := json.Unmarshal([]byte(spec.GetConfig()), &config); err != nil {
		return config, fmt.Errorf("script settings: %w", err)
	}
	return config, nil
}
