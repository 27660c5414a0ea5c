package onnx

import (
	"fmt"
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
	graph *Model
	model *model.Model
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
	n := &Network{graph: graph, model: m}
	if len(graph.outputs) != 1 {
		return nil, fmt.Errorf("the network of the model has %d outputs, want 1", len(graph.outputs))
	}
	for _, input := range graph.inputs {
		if n.input(input.name, model.Arrays{Embedded: make([]model.Embedded, len(m.Embeddings()))}) == nil {
			return nil, fmt.Errorf("the network of the model has an input %q, which neither the data nor the model has", input.name)
		}
	}
	return n, nil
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

// input returns the tensor for the named graph input, or nil if the name is unknown.
func (n *Network) input(name string, in model.Arrays) tensor.Tensor {
	if name == featuresInput {
		return dense([]int{in.Rows, n.model.NumFeatures()}, in.Features)
	}
	for i, e := range n.model.Embeddings() {
		switch name {
		case e.Name:
			return dense(e.Shape(in.Rows), in.Embedded[i].Values)
		case e.Name + maskSuffix:
			return dense([]int{in.Rows, e.Length}, in.Embedded[i].Mask)
		}
	}
	return nil
}

// Outputs implements model.Network.
func (n *Network) Outputs(in model.Arrays, out []float32) error {
	inputs := make([]tensor.Tensor, len(n.graph.inputs))
	for i, input := range n.graph.inputs {
		inputs[i] = n.input(input.name, in)
	}
	results, err := n.graph.Run(inputs)
	if err != nil {
		return fmt.Errorf("the network of the model: %w", err)
	}
	if results[0].Dtype() != tensor.Float32 || results[0].Size() != len(out) {
		return fmt.Errorf("the network of the model gives values of the shape %v for %d records, want %d for each",
			results[0].Shape(), in.Rows, len(out)/in.Rows)
	}
	copy(out, values[float32](results[0]))
	return nil
}

// Bytes returns the approximate memory use of the prepared weights.
func (n *Network) Bytes() int64 { return n.graph.Bytes() }
