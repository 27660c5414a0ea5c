package onnx

import (
	"math"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// Operators that run other graphs.

// body prepares a graph that the node has as an attribute.
func (n *node) body(name string, inputTypes ...elementType) *graph {
	a := n.attribute(name)
	if a.GetG() == nil {
		fail("%s is missing", name)
	}
	g := n.builder.build(a.GetG(), n.graph, inputTypes)
	n.bodies = append(n.bodies, g)
	return g
}

func choice(n *node) apply {
	if c := n.constant(0); c != nil { // as in most exports, which ask for shapes that are known
		name := "else_branch"
		if values[bool](c)[0] {
			name = "then_branch"
		}
		g := n.body(name)
		return func(in []tensor.Tensor) []tensor.Tensor { return g.run(nil, in[1:]) }
	}
	yes, no := n.body("then_branch"), n.body("else_branch")
	return func(in []tensor.Tensor) []tensor.Tensor {
		if values[bool](in[0])[0] {
			return yes.run(nil, in[1:1+len(yes.captured)])
		}
		return no.run(nil, in[1+len(yes.captured):])
	}
}

// maxRounds bounds a loop, since a few bytes of a file can ask for any number.
const maxRounds = 1 << 20

// loop runs its body again and again. Some values go from one round to the next, others are collected.
func loop(n *node) apply {
	own := len(n.GetInput())
	g := n.body("body", append([]elementType{typeInt64, typeBool}, n.types[min(2, own):]...)...)
	var empty []tensor.Tensor // what is collected in no rounds
	for i, output := range n.attribute("body").GetG().GetOutput() {
		if i > own-2 {
			empty = append(empty, emptyStack(output, g.outputType(i)))
		}
	}
	return func(in []tensor.Tensor) []tensor.Tensor {
		rounds, goesOn := int64(math.MaxInt64), true
		if in[0] != nil {
			rounds = values[int64](in[0])[0]
		}
		if in[1] != nil {
			goesOn = values[bool](in[1])[0]
		}
		carried, captured := slices.Clone(in[2:own]), slices.Clone(in[own:])
		collected := make([][]tensor.Tensor, max(len(g.outputs)-1-len(carried), 0))
		for i := int64(0); i < rounds && goesOn; i++ {
			if i == maxRounds {
				fail("it exceeds the limit of %d iterations", maxRounds)
			}
			results := g.run(append([]tensor.Tensor{dense(nil, []int64{i}), dense(nil, []bool{true})}, carried...), captured)
			goesOn = values[bool](results[0])[0]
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

// emptyStack returns a stack of no tensors of the declared shape.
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

// stack joins tensors of one shape along their first dimension.
func stack(list []tensor.Tensor) tensor.Tensor {
	shape := slices.Clone([]int(list[0].Shape()))
	shape[0] = len(list)
	return as(list[0], func([]float32) tensor.Tensor { return join[float32](list, shape, 0) }, func([]float64) tensor.Tensor { return join[float64](list, shape, 0) },
		func([]int64) tensor.Tensor { return join[int64](list, shape, 0) }, func([]bool) tensor.Tensor { return join[bool](list, shape, 0) },
		func([]string) tensor.Tensor { return join[string](list, shape, 0) })
}
