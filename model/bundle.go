package model

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/model/safetensors"
)

// A bundle is two files in a folder of their own. Any tool that reads safetensors can load the weights.
const (
	// DescriptionFile has the bundle without its parameters, as JSON.
	DescriptionFile = "model.json"
	// WeightsFile has the tensors in the order of the flat vector, then keys and rows of the table if there is one.
	WeightsFile = "weights.safetensors"
	// NetworkFile is there for a model of a program that Weir can compute: the function of the program as an ONNX graph, whose inputs are also
	// the tensors of WeightsFile.
	NetworkFile = "network.onnx"
	// CodeFile is there in its place if Weir cannot compute the model: a tar archive with the code of the program.
	CodeFile = "code.tar"

	// No reader needs to take more than this for either file.
	MaxDescriptionBytes = 64 << 20
	MaxWeightsBytes     = 12*maxParameters + 1<<20
	MaxNetworkBytes     = 1 << 30
	MaxCodeBytes        = 1 << 30
)

// The numbers of the layout of the files. Both are alike; but programs that know the first one alone would not ask for the
// edition, and answer as if it were the first. Nor do they know that a program may compute the model.
const (
	formatFirst    = 1
	formatEditions = 2
)

// format returns the lowest number that tells readers enough.
func (b *Bundle) format() int {
	if b.Schema.Edition > edition.First || b.Spec.Program != nil {
		return formatEditions
	}
	return formatFirst
}

// Bundle is a trained model with all that is needed to compute with it.
type Bundle struct {
	// Format is filled in by Marshal.
	Format int    `json:"format"`
	Name   string `json:"name"`
	// Digest is the model digest of Parameters.
	Digest string `json:"digest"`
	// Checkpoint is the key of the manifest that the parameters came from, and TrainingVersion their version there.
	Checkpoint string `json:"checkpoint,omitempty"`
	// Training is "<run>/<step>" where the description is that of all checkpoints of a training. Then it has no digest.
	Training        string `json:"training,omitempty"`
	TrainingVersion uint64 `json:"training_version,omitempty"`
	Spec            Spec   `json:"spec"`
	Schema          Schema `json:"schema"`
	// Parallel says in which order the checkpoint has its parameters.
	Parallel Parallel `json:"parallel,omitzero"`
	// History says what it has learned from, for trainings that go on from it.
	History History `json:"history,omitzero"`
	// Parameters is the flat vector.
	Parameters []float32 `json:"-"`
	// Rows is the table of a model with categories, else nil.
	Rows *Rows `json:"-"`
	// Graph and Code are the contents of NetworkFile and CodeFile. A model with layers of ours has neither, a program one of them.
	Graph []byte `json:"-"`
	Code  []byte `json:"-"`
	// Network computes the model of a program with these parameters.
	Network Network `json:"-"`
}

// Marshal returns the contents of the bundle's two files.
func (b Bundle) Marshal() (description, weights []byte, err error) {
	m, err := New(b.Spec, b.Schema)
	if err != nil {
		return nil, nil, err
	}
	m.checkLength("bundle", len(b.Parameters), m.size)
	if description, err = b.Describe(); err != nil {
		return nil, nil, err
	}
	values, err := binary.Append(make([]byte, 0, 4*m.size), binary.LittleEndian, b.Parameters)
	if err != nil {
		return nil, nil, fmt.Errorf("model: weights of %s: %w", b.Name, err)
	}
	tensors := make([]safetensors.Tensor, len(m.tensors))
	for i, t := range m.tensors {
		tensors[i] = safetensors.Tensor{
			Name: t.Name, DType: safetensors.Float32, Shape: t.Shape, Data: values[4*t.Offset:][:4*t.Size],
		}
	}
	if b.Rows != nil {
		table, err := b.Rows.tensors()
		if err != nil {
			return nil, nil, err
		}
		tensors = append(tensors, table...)
	}
	weights, err = safetensors.Encode(tensors, map[string]string{"model_digest": b.Digest})
	return description, weights, err
}

// Describe returns the content of DescriptionFile.
func (b Bundle) Describe() ([]byte, error) {
	b.Format = b.format()
	description, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("model: describe %s: %w", b.Name, err)
	}
	return description, nil
}

// UnmarshalBundle reads what Marshal wrote and returns the model with it. The parameters have the digest that the bundle
// names. Tensors may be in any order, as other tools write them. weights belongs to the bundle from then on.
func UnmarshalBundle(description, weights []byte) (*Bundle, *Model, error) {
	b, m, err := UnmarshalDescription(description)
	if err != nil {
		return nil, nil, err
	}
	return b, m, b.TakeWeights(m, weights)
}

// UnmarshalDescription returns a bundle without its weights.
func UnmarshalDescription(description []byte) (*Bundle, *Model, error) {
	b := new(Bundle)
	if err := json.Unmarshal(description, b); err != nil {
		return nil, nil, fmt.Errorf("model: %s: %w", DescriptionFile, err)
	}
	if b.Format < formatFirst || b.Format > formatEditions {
		return nil, nil, fmt.Errorf("model: %s has format version %d, but this release supports versions up to %d", DescriptionFile, b.Format, formatEditions)
	}
	m, err := New(b.Spec, b.Schema)
	return b, m, err
}

// TakeWeights gives a bundle the weights of its model, which it keeps.
func (b *Bundle) TakeWeights(m *Model, weights []byte) error {
	tensors, _, err := safetensors.Decode(weights)
	if err != nil {
		return fmt.Errorf("model: %s: %w", WeightsFile, err)
	}
	if b.Rows, tensors, err = m.takeRows(tensors); err != nil {
		return fmt.Errorf("model: %s: %w", WeightsFile, err)
	}
	if b.Parameters, err = m.assemble(tensors); err != nil {
		return fmt.Errorf("model: %s: %w", WeightsFile, err)
	}
	if digest := m.Digest(b.Parameters, b.Rows.Digest()...); digest != b.Digest {
		return fmt.Errorf("model: digest mismatch: %s has digest %s, but %s specifies %s", WeightsFile, digest, DescriptionFile, b.Digest)
	}
	return nil
}

// MemoryBytes returns what a bundle takes in memory whose weights have a file of this size.
func (m *Model) MemoryBytes(weightsFile int64) int64 {
	if m.Tables() == nil {
		return weightsFile
	}
	rows := max(weightsFile-int64(4*m.size), 0) / int64(8+4*m.dimension())
	return weightsFile + 8*rows + sparse.IndexBytes(int(rows)) // Keys are copied.
}

// assemble returns the flat vector that consists of the tensors.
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

// inPlace returns the flat vector where it lies in a file, which is how Marshal writes it. It returns nil if the tensors lie otherwise.
func (m *Model) inPlace(tensors []safetensors.Tensor) []float32 {
	if len(tensors) == 0 || cap(tensors[0].Data) < 4*m.size || !raw.AreAligned(tensors[0].Data, 4) {
		return nil
	}
	flat := tensors[0].Data[: 4*m.size : 4*m.size]
	for i, t := range m.tensors {
		if data := tensors[i].Data; tensors[i].Name != t.Name || len(data) > 0 && &data[0] != &flat[4*t.Offset] {
			return nil
		}
	}
	return raw.Floats(flat)
}
