package onnx

import (
	"fmt"
	"slices"
	"strconv"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnxpb"
)

// A network's inputs are the features and, for each embedding, its rows and its mask. Unused inputs may be absent.
const (
	featuresInput = "features" // [records, features]
	maskSuffix    = ".mask"    // [records, length]; appended to the embedding's name, which names the input for its rows
)

// Network is a model.Network that runs the ONNX graph exported from a user's program. The graph takes the model's
// tensors as named inputs, so all versions from a training job share one file.
type Network struct {
	graph   *Model
	sources []source // of the graph's inputs
}

// OpenNetwork binds a graph to a model's parameters, which must not be modified afterward.
func OpenNetwork(content []byte, m *model.Model, parameters []float32) (*Network, error) {
	return OpenNetworkWithBase(content, m, parameters, nil)
}

// OpenNetworkWithBase is OpenNetwork for a model with frozen tensors. It retains base, the content of model.BaseFile.
func OpenNetworkWithBase(content []byte, m *model.Model, parameters []float32, base []byte) (*Network, error) {
	message, err := onnxpb.Parse(content)
	if err != nil {
		return nil, fmt.Errorf("the network of the model: %w", errNoModel)
	}
	bindParameters(message.GetGraph(), m.Tensors())
	if err := bindBase(message.GetGraph(), base); err != nil {
		return nil, fmt.Errorf("the network of the model: %w", err)
	}
	graph, err := prepare(message, func(string) ([]byte, error) { return raw.Bytes(parameters), nil })
	if err != nil {
		return nil, fmt.Errorf("the network of the model: %w", err)
	}
	n := &Network{graph: graph}
	if len(graph.outputs) != 1 {
		return nil, fmt.Errorf("the network of the model has %d outputs, want 1", len(graph.outputs))
	}
	for _, input := range graph.inputs {
		source, ok := sourceOf(input.name, m)
		if !ok {
			return nil, fmt.Errorf("the network of the model has an input %q, which neither the data nor the model has", input.name)
		}
		n.sources = append(n.sources, source)
	}
	n.learnSegments()
	return n, nil
}

// learnSegments traces some records of zeros, which shows the concatenations that each layer reads (PL2). Its result does not matter.
func (n *Network) learnSegments() {
	var err error
	defer recoverError(&err)
	e := newExecution()
	e.outputs, e.parts = make([]argument, 1), make([][]tensor.Tensor, 1)
	for _, source := range n.sources {
		shape := slices.Concat([]int{probeRecords}, source.shape)
		e.inputs = append(e.inputs, argument{shape: shape, floats: make([]float32, size(shape))})
	}
	n.graph.graph.trace(e, true)
}

// bindParameters turns the graph inputs that name model tensors into initializers, whose external data file is the flat
// parameter vector.
func bindParameters(graph *onnxpb.GraphProto, tensors []model.Tensor) {
	byName := make(map[string]*model.Tensor, len(tensors))
	for i := range tensors {
		byName[tensors[i].Name] = &tensors[i]
	}
	var inputs []*onnxpb.ValueInfoProto
	for _, input := range graph.GetInput() {
		t := byName[input.GetName()]
		if t == nil {
			inputs = append(inputs, input)
			continue
		}
		graph.Initializer = append(graph.Initializer, &onnxpb.TensorProto{
			Name: t.Name, DataType: int32(onnxpb.TensorProto_FLOAT), Dims: convert[int64](t.Shape), DataLocation: onnxpb.TensorProto_EXTERNAL,
			ExternalData: []*onnxpb.StringStringEntryProto{{Key: "offset", Value: strconv.Itoa(4 * t.Offset)}, {Key: "length", Value: strconv.Itoa(4 * t.Size)}},
		})
	}
	if graph != nil {
		graph.Input = inputs
	}
}

// source is the part of model.Arrays that an input of the graph gets.
type source struct {
	embedding int // -1 for the features
	isMask    bool
	shape     []int // of one record
}

func sourceOf(name string, m *model.Model) (_ source, ok bool) {
	if name == featuresInput {
		return source{embedding: -1, shape: []int{m.NumFeatures()}}, true
	}
	for i, e := range m.Embeddings() {
		switch name {
		case e.Name:
			return source{embedding: i, shape: e.Shape(1)[1:]}, true
		case e.Name + maskSuffix:
			return source{embedding: i, isMask: true, shape: []int{e.Length}}, true
		}
	}
	return source{}, false
}

// TakesShared implements model.SharingNetwork.
func (n *Network) TakesShared() {}

// Outputs implements model.Network.
func (n *Network) Outputs(in model.Arrays, out []float32) error {
	if err := n.outputs(in, out); err != nil {
		return fmt.Errorf("the network of the model: %w", err)
	}
	return nil
}

func (n *Network) outputs(in model.Arrays, out []float32) (err error) {
	defer recoverError(&err)
	inputs, shapes := make([]argument, len(n.sources)), make([]int, 0, 3*len(n.sources))
	for i, source := range n.sources {
		first := len(shapes)
		shapes = append(append(shapes, in.Rows), source.shape...)
		inputs[i] = argument{shape: shapes[first:], floats: in.Features, isShared: in.SharesFeatures}
		if source.embedding >= 0 {
			e := in.Embedded[source.embedding]
			inputs[i].floats, inputs[i].isShared = e.Values, e.IsShared
			if source.isMask {
				inputs[i].floats = e.Mask
			}
		}
	}
	records := in.Rows
	if n.graph.Batch() > 0 {
		records = 0
	}
	results := []argument{{floats: out[:0:len(out)]}}
	n.graph.graph.execute(inputs, results, records)
	if results[0].tensor != nil || len(results[0].floats) != len(out) {
		return fmt.Errorf("it gives values of the shape %v for %d records, want %d for each", results[0].shape, in.Rows, len(out)/in.Rows)
	}
	copy(out, results[0].floats) // They have moved if an abandoned block has overfilled out.
	return nil
}

// Bytes returns the approximate memory use of the prepared weights.
func (n *Network) Bytes() int64 { return n.graph.Bytes() }
