package sdk

import (
	"fmt"
	"slices"

	_ "go4.org/unsafe/assume-no-moving-gc" // The version that package tensor requires crashes programs built with a newer Go release.
	"gorgonia.org/tensor"

	modelonnx "github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/model/onnxpb"
)

// Graph records one forward pass of a model over a batch, for automatic differentiation. The model function receives a
// Graph and builds values in it.
type Graph struct {
	// Outputs is the number of values that the model must return per record: one per class, or one for regression.
	Outputs int
	// Training is true in a training step and false in a prediction.
	Training bool

	parameters parameters
	rng        randomStream
	embeddings map[string]*embedded
	values     []*Value // in creation order, which is topological
	network    *network // if not nil, records the operations as ONNX nodes
}

// Value is an immutable tensor in a Graph: either a parameter, or data whose first dimension is the batch.
type Value struct {
	graph  *Graph
	tensor tensor.Tensor
	name   string // name in the ONNX graph
	// backprop propagates the value's gradient to its inputs. It is nil if the value needs no gradient.
	backprop func(gradient []float32)
	gradient []float32
}

// Shape returns the dimensions. The first is the batch size, unless the value depends only on parameters and constants.
func (v *Value) Shape() []int { return slices.Clone([]int(v.tensor.Shape())) }

// Tensor returns the value's data, which the caller must not modify.
func (v *Value) Tensor() tensor.Tensor { return v.tensor }

func (v *Value) floats() []float32 { return floats(v.tensor) }

func floats(t tensor.Tensor) []float32 {
	switch data := t.Data().(type) {
	case []float32:
		return data
	case float32: // scalar
		return []float32{data}
	}
	panic(Mistake(fmt.Sprintf("a model must compute in float32, got %v", t.Dtype())))
}

// Mistake is the panic value for errors in a model function, such as mismatched shapes. The message is reported to the
// user who started the training job.
type Mistake string

func (m Mistake) Error() string { return string(m) }

// compute applies an ONNX operator and returns a value that has no backward function yet.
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

// accumulate adds part to the value's gradient. It may retain part.
func (v *Value) accumulate(part []float32) {
	switch {
	case v.backprop == nil:
	case v.gradient == nil:
		v.gradient = part
	default: // Do not add in place: other values may share these slices.
		sum := make([]float32, len(part))
		for i, x := range v.gradient {
			sum[i] = x + part[i]
		}
		v.gradient = sum
	}
}

// needsGradient reports whether v depends on anything trainable.
func (v *Value) needsGradient() bool { return v.backprop != nil }

// backward backpropagates the gradient of output to all parameters.
func (g *Graph) backward(output *Value, gradient []float32) {
	output.accumulate(gradient)
	for _, v := range slices.Backward(g.values) {
		if v.gradient != nil {
			v.backprop(v.gradient)
		}
	}
}

// withBackward sets v's backward function if any input in from needs a gradient, and returns v.
func (v *Value) withBackward(backprop func(gradient []float32), from ...*Value) *Value {
	if slices.ContainsFunc(from, (*Value).needsGradient) {
		v.backprop = backprop
	}
	return v
}

// Number returns a scalar constant.
func (g *Graph) Number(x float32) *Value { return g.Constant(tensor.New(tensor.FromScalar(x))) }

// Constant returns a non-trainable value for a float32 tensor that is the same for all records.
func (g *Graph) Constant(t tensor.Tensor) *Value {
	v := &Value{graph: g, tensor: t}
	if g.network != nil {
		v.name = g.network.constant(t)
	}
	return v
}
