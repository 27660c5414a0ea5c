package model

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/safetensors"
	"github.com/weir-ml/weir/model/sparse"
)

// A bundle is a directory with the following files. Any tool that reads safetensors can load the weights.
const (
	// DescriptionFile holds the bundle without its parameters, as JSON.
	DescriptionFile = "model.json"
	// WeightsFile holds the tensors in the order of the flat vector, then the keys and rows of the embedding table, if
	// any. For trees it holds the serialized forest.
	WeightsFile = "weights.safetensors"
	// NetworkFile holds the ONNX graph of a program's model, if Weir can execute it. The tensors of WeightsFile are
	// inputs of the graph.
	NetworkFile = "network.onnx"
	// CodeFile is a tar archive of the program's code. It replaces NetworkFile if Weir cannot execute the model.
	CodeFile = "code.tar"
	// LockFile is the lock of the Python environment in which a program or an imported model runs.
	LockFile = "weir-python.lock"

	// Size limits that readers apply to these files.
	MaxDescriptionBytes = 64 << 20
	MaxWeightsBytes     = 12*maxParameters + 1<<20
	MaxNetworkBytes     = 1 << 30
	MaxCodeBytes        = 1 << 30
)

// Bundle format versions. Versions 2 and 4 exist so that old readers, which ignore the edition, programs, the base,
// Processing or the lock, reject bundles that they would misinterpret. Version 7 does the same for trees and for a
// Decision, version 11 for the stages of a module, version 12 for columns of KindJSON and for stages with ties or a base,
// version 15 for several embedding tables, version 16 for row files that are stored as a difference, and version 17 for a
// difference with further layers.
// Versions 3, 5, 6, 9, 10, 13 and 14 belong to imported models.
// Versions up to 16 are released and final: any change that their readers would misinterpret
// needs a later version.
const (
	formatFirst    = 1
	formatEditions = 2
	formatBase     = 4
	formatTrees    = 7
	formatRanking  = 8
	formatStages   = 11
	formatNested   = 12
	formatTables   = 15
	formatChanges  = 16
	formatLayers   = 17
)

// format returns the lowest format version that is safe for this bundle.
func (b *Bundle) format() int {
	if slices.ContainsFunc(b.AllRowFiles(), func(t *rowfile.Table) bool { return t.Difference != nil && len(t.Difference.Layers) > 0 }) {
		return formatLayers
	}
	if slices.ContainsFunc(b.AllRowFiles(), func(t *rowfile.Table) bool { return t.Difference != nil }) {
		return formatChanges
	}
	if p := b.Spec.Program; p != nil && p.Layout != nil && slices.ContainsFunc(p.Layout.Embeddings, func(e Embedding) bool { return e.Table > 0 }) {
		return formatTables
	}
	if len(b.Schema.JSONNames()) > 0 {
		return formatNested
	}
	if p := b.Spec.Program; p.IsPipeline() {
		if len(p.Layout.Ties)+len(p.Layout.FrozenBytes) > 0 {
			return formatNested
		}
		return formatStages
	}
	if b.Spec.Catalog != nil || b.RowFiles != nil || b.Schema.Tasks != nil || b.Schema.ListGaps {
		return formatRanking
	}
	if b.Spec.Trees != nil || b.Decision != nil {
		return formatTrees
	}
	if p := b.Spec.Program; p.Base().Digest != "" || (p != nil && (p.Lock != "" || (p.Layout != nil && p.Layout.Processing != nil))) {
		return formatBase
	}
	if b.Schema.Edition > edition.First || b.Spec.Program != nil {
		return formatEditions
	}
	return formatFirst
}

// Bundle is a trained model with everything needed for inference.
type Bundle struct {
	// Format is filled in by Marshal.
	Format int    `json:"format"`
	Name   string `json:"name"`
	// Digest is the model digest of Parameters, combined with the Decision if there is one.
	Digest   string    `json:"digest"`
	Decision *Decision `json:"decision,omitempty"`
	// Checkpoint is the key of the manifest that the parameters came from, and TrainingVersion is their version in it.
	Checkpoint string `json:"checkpoint,omitempty"`
	// Training is "<run>/<step>" if the description applies to all checkpoints of a training job. Digest is then empty.
	Training        string `json:"training,omitempty"`
	TrainingVersion uint64 `json:"training_version,omitempty"`
	Spec            Spec   `json:"spec"`
	Schema          Schema `json:"schema"`
	// Parallel determines the order of the parameters in the checkpoint.
	Parallel Parallel `json:"parallel,omitzero"`
	// History records what the model was trained on, for warm starts.
	History History `json:"history,omitzero"`
	// Refit is nil unless the model was trained by repeating another model's training on more data.
	Refit *Refit `json:"refit,omitempty"`
	// OutputBaseline describes the model's outputs for its training data, for drift detection. It may be nil.
	OutputBaseline *drift.Outputs `json:"output_baseline,omitempty"`
	// Forest summarizes a model of trees. Marshal fills it in.
	Forest *ForestSummary `json:"forest,omitempty"`
	// Parameters is the flat vector.
	Parameters []float32 `json:"-"`
	// Evict is set if Parameters are mapped from a file. It frees this process's memory for the pages that have been
	// read.
	Evict func() `json:"-"`
	// Rows is the embedding table if it is in memory. It is nil for a model without categories.
	Rows *Rows `json:"-"`
	// RowFiles lists the files of a table that is too large for WeightsFile.
	RowFiles *rowfile.Table `json:"row_files,omitempty"`
	// RowReader replaces Rows for a table that is not in memory. The code that loads the bundle sets it; see Table.
	RowReader RowReader `json:"-"`
	// FurtherRowFiles and the next two fields hold the tables after the first; see AllRowFiles, AllRows and AllRowReaders.
	FurtherRowFiles []*rowfile.Table `json:"further_row_files,omitempty"`
	furtherRows     []*Rows
	furtherReaders  []RowReader
	// Catalog is the content of CatalogFile and VectorsFile, if Spec.Catalog is set.
	Catalog *Catalog `json:"-"`
	// Graph and Code are the contents of NetworkFile and CodeFile. A built-in model has neither; a program has one of
	// them.
	Graph []byte `json:"-"`
	Code  []byte `json:"-"`
	// Lock is the content of LockFile. It is read only for a program that has no graph.
	Lock []byte `json:"-"`
	// Frozen is the content of the model's Base, if it has one.
	Frozen []byte `json:"-"`
	// Network executes a program's model with these parameters, or holds the forest of trees; see TakeTrees.
	Network Network `json:"-"`
}

// Marshal returns the contents of DescriptionFile and WeightsFile.
func (b Bundle) Marshal() (description, weights []byte, err error) {
	m, err := New(b.Spec, b.Schema)
	if err != nil {
		return nil, nil, err
	}
	m.checkLength("bundle", len(b.Parameters), m.size)
	if description, err = b.Describe(); err != nil {
		return nil, nil, err
	}
	if m.hasTrees {
		weights, err = b.marshalTrees()
		return description, weights, err
	}
	values, err := binary.Append(make([]byte, 0, 4*m.size), binary.LittleEndian, b.Parameters)
	if err != nil {
		return nil, nil, fmt.Errorf("model: weights of %s: %w", b.Name, err)
	}
	tensors := m.storedTensors(values)
	if b.RowFiles == nil {
		for _, rows := range b.AllRows() {
			table, err := rows.tensors()
			if err != nil {
				return nil, nil, err
			}
			tensors = append(tensors, table...)
		}
	}
	weights, err = safetensors.Encode(tensors, b.metadata())
	return description, weights, err
}

func (b *Bundle) metadata() map[string]string { return map[string]string{"model_digest": b.Digest} }

// storedTensors splits the bytes of the flat vector into the model's tensors.
func (m *Model) storedTensors(values []byte) []safetensors.Tensor {
	tensors := make([]safetensors.Tensor, len(m.tensors))
	for i, t := range m.tensors {
		tensors[i] = safetensors.Tensor{Name: t.Name, DType: safetensors.Float32, Shape: t.Shape, Data: values[4*t.Offset:][:4*t.Size]}
	}
	return tensors
}

// WriteMapped writes the WeightsFile of a bundle that has Evict, one tensor at a time.
func (b *Bundle) WriteMapped(w io.Writer) error {
	m, err := New(b.Spec, b.Schema)
	if err != nil {
		return err
	}
	tensors := m.storedTensors(raw.Bytes(b.Parameters))
	header, err := safetensors.Header(tensors, b.metadata())
	if err == nil {
		_, err = w.Write(header)
	}
	for i := 0; i < len(tensors) && err == nil; i++ {
		_, err = w.Write(tensors[i].Data)
		b.Evict()
	}
	return err
}

// ComputeDigest is Model.Digest for the bundle's parameters.
func (b *Bundle) ComputeDigest(m *Model, tables ...sparse.Digest) string {
	return m.digest(b.Parameters, b.Evict, tables)
}

// Describe returns the content of DescriptionFile.
func (b Bundle) Describe() ([]byte, error) {
	b.Format, b.Forest = b.format(), b.summarizeTrees()
	description, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("model: describe %s: %w", b.Name, err)
	}
	return description, nil
}

// UnmarshalBundle parses the output of Marshal, verifies the digest, and returns the bundle and its model. Tensors may
// be in any order, since other tools reorder them. The bundle takes ownership of weights.
func UnmarshalBundle(description, weights []byte) (*Bundle, *Model, error) {
	b, m, err := UnmarshalDescription(description)
	if err != nil {
		return nil, nil, err
	}
	return b, m, b.TakeWeights(m, weights)
}

// UnmarshalDescription parses a DescriptionFile into a bundle without weights.
func UnmarshalDescription(description []byte) (*Bundle, *Model, error) {
	b := new(Bundle)
	if err := json.Unmarshal(description, b); err != nil {
		return nil, nil, fmt.Errorf("model: %s: %w", DescriptionFile, err)
	}
	formats := []int{formatFirst, formatEditions, formatBase, formatTrees, formatRanking, formatStages, formatNested, formatTables, formatChanges, formatLayers}
	if !slices.Contains(formats, b.Format) {
		return nil, nil, fmt.Errorf("model: %s has format version %d, but this release supports versions up to %d", DescriptionFile, b.Format, formatLayers)
	}
	if slices.Contains(b.FurtherRowFiles, nil) {
		return nil, nil, fmt.Errorf("model: %s: further_row_files has an empty entry", DescriptionFile)
	}
	if err := b.checkDecision(); err != nil {
		return nil, nil, fmt.Errorf("model: %s: %w", DescriptionFile, err)
	}
	m, err := New(b.Spec, b.Schema)
	return b, m, err
}

// TakeWeights loads a WeightsFile into the bundle and verifies its digest. The bundle takes ownership of weights.
func (b *Bundle) TakeWeights(m *Model, weights []byte) error {
	tensors, _, err := safetensors.Decode(weights)
	if err != nil {
		return fmt.Errorf("model: %s: %w", WeightsFile, err)
	}
	if m.hasTrees {
		return b.takeTreeTensors(m, tensors)
	}
	if b.RowFiles == nil {
		all := make([]*Rows, len(m.Tables()))
		for i := range all {
			if all[i], tensors, err = m.extractRows(i, tensors); err != nil {
				return fmt.Errorf("model: %s: %w", WeightsFile, err)
			}
		}
		b.SetRows(all)
	}
	table, err := b.TableDigests(m)
	if err != nil {
		return fmt.Errorf("model: %s: %w", DescriptionFile, err)
	}
	if b.Parameters, err = m.assemble(tensors); err != nil {
		return fmt.Errorf("model: %s: %w", WeightsFile, err)
	}
	if digest := b.ComputeDigest(m, table...); digest != b.ParametersDigest() {
		return fmt.Errorf("model: digest mismatch: %s has digest %s, but %s specifies %s", WeightsFile, digest, DescriptionFile, b.ParametersDigest())
	}
	return nil
}

// MemoryBytes estimates the memory of a loaded bundle from the size of its WeightsFile.
func (m *Model) MemoryBytes(weightsFile int64) int64 {
	if m.hasTrees {
		return treeMemoryFactor * weightsFile
	}
	if m.Tables() == nil {
		return weightsFile
	}
	var values int // The estimate assumes that all tables have equally many rows.
	for _, t := range m.Tables() {
		values += t.Dimension
	}
	rows := max(weightsFile-int64(4*m.size), 0) / int64(8+4*values/len(m.Tables()))
	return weightsFile + 8*rows + sparse.IndexBytes(int(rows)) // Keys are copied.
}

// assemble checks the tensors against the model and returns them as a flat vector.
func (m *Model) assemble(tensors []safetensors.Tensor) ([]float32, error) {
	if len(tensors) != len(m.tensors) {
		return nil, fmt.Errorf("tensor count mismatch: expected %d, got %d", len(m.tensors), len(tensors))
	}
	byName := make(map[string]safetensors.Tensor, len(tensors))
	for _, t := range tensors {
		byName[t.Name] = t
	}
	for _, want := range m.tensors {
		t, exists := byName[want.Name]
		if !exists {
			return nil, fmt.Errorf("tensor %q is missing", want.Name)
		}
		if t.DType != safetensors.Float32 || !slices.Equal(t.Shape, want.Shape) {
			return nil, fmt.Errorf("tensor %q is %s %v, want %s %v", t.Name, t.DType, t.Shape, safetensors.Float32, want.Shape)
		}
	}
	if flat := m.inPlace(tensors); flat != nil {
		return flat, nil
	}
	flat := make([]float32, m.size)
	for i, t := range m.tensors {
		if _, err := binary.Decode(byName[t.Name].Data, binary.LittleEndian, m.slice(flat, i)); err != nil {
			return nil, fmt.Errorf("tensor %q: %w", t.Name, err)
		}
	}
	return flat, nil
}

// inPlace returns the flat vector without copying if the tensors are aligned, contiguous and in order, as Marshal
// writes them. Otherwise it returns nil.
func (m *Model) inPlace(tensors []safetensors.Tensor) []float32 {
	if len(tensors) == 0 || cap(tensors[0].Data) < 4*m.size || !raw.AreAligned(tensors[0].Data, 4) {
		return nil
	}
	flat := tensors[0].Data[: 4*m.size : 4*m.size]
	for i, t := range m.tensors {
		if data := tensors[i].Data; tensors[i].Name != t.Name || (len(data) > 0 && &data[0] != &flat[4*t.Offset]) {
			return nil
		}
	}
	return raw.Floats(flat)
}
