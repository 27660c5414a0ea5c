package onnx

import (
	"fmt"
	"strconv"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/model/onnxpb"
	"github.com/weir-ml/weir/model"
)

// The inputs of a network are the features of some records, and for each embedding its rows and its mask. One that has no use for an input may
// lack it.
const (
	featuresInput = "features" // [records, features]
	maskSuffix    = ".mask"    // [records, length], behind the name of an embedding, which is the input with its rows
)

// Network computes a model of somebody's own program. It is a model.Network. Its file is the graph of the program's function, whose inputs are
// also the tensors of the model, by their names. So all versions of a training share one file.
type Network struct {
	graph *Model
	of    *model.Model
}

// OpenNetwork gives a network the parameters of a model, which must not change any more.
func OpenNetwork(content []byte, m *model.Model, parameters []float32) (*Network, error) {
	read, err := onnxpb.Parse(content)
	if err != nil {
		return nil, fmt.Errorf("the network of the model: %w", errNoModel)
	}
	placeParameters(read.GetGraph(), m.Tensors())
	graph, err := prepare(read, func(string) ([]byte, error) { return raw.Bytes(parameters), nil })
	if err != nil {
		return nil, fmt.Errorf("the network of the model: %w", err)
	}
	n := &Network{graph: graph, of: m}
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

// placeParameters makes weights of those inputs that are tensors of the model. Their values are in the flat vector, as if that were a file.
func placeParameters(graph *onnxpb.GraphProto, tensors []model.Tensor) {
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
			Name: t.Name, DataType: int32(onnxpb.TensorProto_FLOAT), Dims: wide(t.Shape), DataLocation: onnxpb.TensorProto_EXTERNAL,
			ExternalData: []*onnxpb.StringStringEntryProto{{Key: "offset", Value: strconv.Itoa(4 * t.Offset)}, {Key: "length", Value: strconv.Itoa(4 * t.Size)}},
		})
	}
	if graph != nil {
		graph.Input = inputs
	}
}

// input returns the tensor for an input of the graph, or nil if there is none with the name.
func (n *Network) input(name string, in model.Arrays) tensor.Tensor {
	if name == featuresInput {
		return dense([]int{in.Rows, n.of.NumFeatures()}, in.Features)
	}
	for i, e := range n.of.Embeddings() {
		switch name {
		case e.Name:
			return dense(e.Shape(in.Rows), in.Embedded[i].Values)
		case e.Name + maskSuffix:
			return dense([]int{in.Rows, e.Length}, in.Embedded[i].Mask)
		}
	}
	return nil
}

// Outputs is that of model.Network.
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
		return fmt.Errorf("the network of the model gives values of the shape %v for %d records, want %d for each", results[0].Shape(), in.Rows, len(out)/in.Rows)
	}
	copy(out, values[float32](results[0]))
	return nil
}

// Bytes is about the memory that the weights take in the form that products want.
func (n *Network) Bytes() int64 { return n.graph.Bytes() }
