package sdk

import (
	"fmt"
	"slices"

	_ "go4.org/unsafe/assume-no-moving-gc" // The version that tensor asks for ends every program built by a newer Go.
	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
	modelonnx "github.com/weir-ml/weir/model/onnx"
)

// Graph is one computation of a model: for some records, with some parameters. A model's function gets one, and makes values of it.
type Graph struct {
	// Outputs is how many numbers the model has to give for each record: one for each class, or a single one.
	Outputs int
	// Training tells a training step from a prediction.
	Training bool

	parameters parameters
	draws      draws
	embeddings map[string]*embedded
	values     []*Value // in the order in which they were made
	network    *network // writes the nodes down, unless it is nil
}

// Value is a tensor of a graph, with the records as its first dimension, or a parameter. It never changes.
type Value struct {
	graph  *Graph
	tensor tensor.Tensor
	name   string // in the network
	// back takes the gradient of the value on to those that it was made of; nil where nothing is to be learned.
	back     func(gradient []float32)
	gradient []float32
}

// Shape returns the dimensions. The first one counts records, unless the value is made of parameters and numbers alone.
func (v *Value) Shape() []int { return slices.Clone([]int(v.tensor.Shape())) }

// Tensor returns the numbers of the value, which nobody may change.
func (v *Value) Tensor() tensor.Tensor { return v.tensor }

func (v *Value) numbers() []float32 { return numbers(v.tensor) }

func numbers(t tensor.Tensor) []float32 {
	switch data := t.Data().(type) {
	case []float32:
		return data
	case float32: // a single one, without dimensions
		return []float32{data}
	}
	panic(Mistake(fmt.Sprintf("a model must compute in float32, got %v", t.Dtype())))
}

// Mistake is what a model's function panics with if its shapes do not go together. The message reaches whoever started the training.
type Mistake string

func (m Mistake) Error() string { return string(m) }

// compute applies an operator of ONNX, and returns a value without a way back.
func (g *Graph) compute(operator string, attributes []*onnxpb.AttributeProto, inputs ...*Value) *Value {
	tensors := make([]tensor.Tensor, len(inputs))
	for i, input := range inputs {
		tensors[i] = input.tensor
	}
	v := &Value{graph: g, tensor: apply(operator, attributes, tensors...)}
	if g.network != nil {
		v.name = g.network.node(operator, attributes, inputs)
	}
	g.values = append(g.values, v)
	return v
}

func apply(operator string, attributes []*onnxpb.AttributeProto, inputs ...tensor.Tensor) tensor.Tensor {
	outputs, err := modelonnx.Apply(&onnxpb.NodeProto{OpType: operator, Attribute: attributes, Output: []string{""}}, inputs...)
	if err != nil {
		panic(Mistake(err.Error()))
	}
	return outputs[0]
}

// add takes a part of the gradient of a value, which it may keep.
func (v *Value) add(part []float32) {
	switch {
	case v.back == nil:
	case v.gradient == nil:
		v.gradient = part
	default: // Others may look at the parts.
		sum := make([]float32, len(part))
		for i, x := range v.gradient {
			sum[i] = x + part[i]
		}
		v.gradient = sum
	}
}

// learns reports whether the gradient of a value is of use.
func (v *Value) learns() bool { return v.back != nil }

// derive takes the gradient of an output back to all parameters.
func (g *Graph) derive(output *Value, gradient []float32) {
	output.add(gradient)
	for _, v := range slices.Backward(g.values) {
		if v.gradient != nil {
			v.back(v.gradient)
		}
	}
}

// through gives a value its way back, if any of those that it was made of learns.
func (v *Value) through(back func(gradient []float32), from ...*Value) *Value {
	if slices.ContainsFunc(from, (*Value).learns) {
		v.back = back
	}
	return v
}

// Number returns a constant.
func (g *Graph) Number(x float32) *Value { return g.Constant(tensor.New(tensor.FromScalar(x))) }

// Constant returns a tensor of float32 that is not learned, and that is the same for all records.
func (g *Graph) Constant(t tensor.Tensor) *Value {
	v := &Value{graph: g, tensor: t}
	if g.network != nil {
		v.name = g.network.constant(t)
	}
	return v
}
