package onnx

import (
	"math"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnxpb"
)

// Control flow operators.

// body builds the subgraph in the named attribute.
func (n *node) body(name string, inputTypes ...elementType) *graph {
	a := n.attribute(name)
	if a.GetG() == nil {
		fail("%s is missing", name)
	}
	g := n.builder.build(a.GetG(), n.graph, inputTypes)
	n.bodies = append(n.bodies, g)
	return g
}

func ifThenElse(n *node) opFunc {
	switch c := n.constant(0); { // A constant is common in exports, which branch on static shapes.
	case c == nil:
		n.body("then_branch")
		n.body("else_branch")
	case values[bool](c)[0]:
		n.body("then_branch")
	default:
		n.body("else_branch")
	}
	return func(in []tensor.Tensor) []tensor.Tensor {
		body, first := n.branch(in[0])
		return body.run(nil, in[first:][:len(body.captured)])
	}
}

// branch returns the subgraph that If runs, and the index of its first captured value among the inputs.
func (n *node) branch(condition tensor.Tensor) (body *graph, firstCaptured int) {
	if len(n.bodies) == 1 || values[bool](condition)[0] {
		return n.bodies[0], 1
	}
	return n.bodies[1], 1 + len(n.bodies[0].captured)
}

// maxIterations bounds a loop, since a tiny file can request any trip count.
const maxIterations = 1 << 20

// loop implements Loop, with loop-carried values and scan outputs.
func loop(n *node) opFunc {
	numInputs := len(n.GetInput())
	g := n.body("body", append([]elementType{typeInt64, typeBool}, n.types[min(2, numInputs):]...)...)
	numCarried := numInputs - 2 // the inputs after the trip count and the condition
	var empty []tensor.Tensor   // the scan outputs after zero iterations
	for i, output := range n.attribute("body").GetG().GetOutput() {
		if i > numCarried { // The body returns the condition, the carried values, and then the scan outputs.
			empty = append(empty, emptyStack(output, g.outputType(i)))
		}
	}
	return func(in []tensor.Tensor) []tensor.Tensor {
		tripCount, keepGoing := int64(math.MaxInt64), true
		if in[0] != nil {
			tripCount = values[int64](in[0])[0]
		}
		if in[1] != nil {
			keepGoing = values[bool](in[1])[0]
		}
		carried := slices.Clone(in[2:numInputs])
		captured := slices.Clone(in[numInputs:])
		collected := make([][]tensor.Tensor, max(len(g.outputs)-1-len(carried), 0))
		for i := int64(0); i < tripCount && keepGoing; i++ {
			if i == maxIterations {
				fail("it exceeds the limit of %d iterations", maxIterations)
			}
			results := g.run(append([]tensor.Tensor{dense(nil, []int64{i}), dense(nil, []bool{true})}, carried...), captured)
			keepGoing = values[bool](results[0])[0]
			carried = results[1 : 1+len(carried)]
			for j, value := range results[1+len(carried):] {
				collected[j] = append(collected[j], reshape(value, append([]int{1}, value.Shape()...)))
			}
		}
		outputs := slices.Clone(carried)
		for i, list := range collected {
			if len(list) == 0 {
				outputs = append(outputs, empty[i])
			} else {
				outputs = append(outputs, stack(list))
			}
		}
		return outputs
	}
}

// emptyStack returns the scan output of zero iterations, with the declared shape.
func emptyStack(output *onnxpb.ValueInfoProto, t elementType) tensor.Tensor {
	shape := []int{0}
	for _, d := range output.GetType().GetTensorType().GetShape().GetDim() {
		shape = append(shape, int(max(d.GetDimValue(), 0)))
	}
	empty := dense(shape, []int64{})
	if dtype, known := dtypeOf(int32(t)); known {
		return cast(empty, dtype)
	}
	return empty
}

// stack concatenates tensors of equal shape along their first dimension, which must be 1.
func stack(list []tensor.Tensor) tensor.Tensor {
	shape := slices.Clone([]int(list[0].Shape()))
	shape[0] = len(list)
	return moverOf(list[0]).join(list, shape, 0)
}
