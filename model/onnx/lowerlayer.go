package onnx

import (
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/onnx/internal/plan"
)

// The lowerings of matrix products.

// layer is the constant weights and bias of a node whose outputs are its second dimension.
type layer struct {
	weights *plan.Weights
	bias    []float32 // nil if there is none
}

// biasOr returns the bias of the layer, or else that of the node's inputs, which may be nil.
func (l *layer) biasOr(other *plan.Array) *plan.Array {
	if l == nil || l.bias == nil {
		return other
	}
	return vector(l.bias)
}

// absorb makes the layer scale and shift its outputs.
func (l *layer) absorb(scale, offset []float32) {
	l.weights.ScaleColumns(scale)
	bias := slices.Clone(offset)
	for c, b := range l.bias {
		bias[c] += float32(b * scale[c])
	}
	l.bias = bias
}

// packing identifies packed weights, which several nodes may use.
type packing struct {
	weights tensor.Tensor
	layout  string
	groups  int
}

// packWeights packs input 1 if it is a constant of the type float32 and the given rank. Otherwise it returns nil.
func (n *node) packWeights(rank int, layout string, groups int, pack func(shape []int, values []float32) *plan.Weights) *plan.Weights {
	w := n.constant(1)
	if w == nil || w.Dtype() != tensor.Float32 || w.Dims() != rank || n.constant(0) != nil {
		return nil
	}
	key := packing{w, layout, groups}
	if n.builder.packed[key] == nil {
		n.builder.packed[key] = pack(w.Shape(), values[float32](w))
	}
	n.pack(1)
	return n.builder.packed[key]
}

// packMatrix is packWeights for the right factor of a product.
func (n *node) packMatrix(isTransposed bool) *plan.Weights {
	layout := map[bool]string{false: "plain", true: "transposed"}[isTransposed]
	return n.packWeights(2, layout, 1, func(shape []int, w []float32) *plan.Weights {
		m := plan.Matrix{Rows: shape[0], Cols: shape[1], Groups: 1, At: func(row, col int) float32 { return w[row*shape[1]+col] }}
		if isTransposed {
			m.Rows, m.Cols, m.At = shape[1], shape[0], func(row, col int) float32 { return w[col*shape[1]+row] }
		}
		m.ExpectsZeros = n.producer().GetOpType() == "Relu"
		return plan.Pack(m)
	})
}

// makeLayer sets n.layer if weights is not nil, and input 2 is omitted or a constant with a value for each output.
func (n *node) makeLayer(weights *plan.Weights) {
	switch bias := n.constant(2); {
	case weights == nil:
	case !n.hasInput(2):
		n.layer = &layer{weights: weights}
	case bias != nil && bias.Dtype() == tensor.Float32 && slices.Equal(bias.Shape(), []int{weights.Cols()}):
		n.layer = &layer{weights, values[float32](bias)}
		n.pack(2)
	}
}

// producer returns the node that computes input 0, apart from those that pass it on. It is empty if there is none in this graph.
func (n *node) producer() *node {
	input := n.GetInput()[0]
	for _, s := range slices.Backward(n.graph.steps) {
		if !slices.Contains(s.GetOutput(), input) {
			continue
		} else if op := s.GetOpType(); (op != "Identity" && op != "Dropout") || n.builder.uses[input] > 1 {
			return &s.node
		}
		input = s.GetInput()[0]
	}
	return new(node)
}

// exclusiveLayer returns the layer that computes input 0, if no other node uses its outputs or its weights.
func (n *node) exclusiveLayer() *layer {
	p := n.producer()
	if p.layer == nil || n.builder.uses[p.GetOutput()[0]] > 1 || !n.builder.isUnique(p.constant(1), p.GetInput()[1]) {
		return nil
	}
	return p.layer
}

// lowerGemm computes α·A·B + β·C.
func lowerGemm(n *node) lowering {
	alpha, beta := n.float("alpha", 1), n.float("beta", 1)
	transA, transB := n.int("transA", 0) != 0, n.int("transB", 0) != 0
	weights := n.packMatrix(transB)
	if alpha == 1 && beta == 1 {
		n.makeLayer(weights)
	}
	matrix := func(t *tracer, x *plan.Array, isTransposed bool) *plan.Array {
		if len(x.Shape()) != 2 {
			fail("its inputs must be matrices")
		} else if isTransposed {
			return t.Transpose(x, []int{1, 0})
		}
		return x
	}
	return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		x := matrix(t, in[0], transA)
		if weights != nil {
			x = t.Linear(x, weights, n.layer.biasOr(nil))
		} else {
			x = t.MatMul(x, matrix(t, in[1], transB))
		}
		if alpha != 1 {
			x = t.with(kernel.Times, x, alpha)
		}
		switch c := optional(in, 2); {
		case c == nil || beta == 0:
			return x
		case beta != 1:
			return t.combine(kernel.Plus, x, t.with(kernel.Times, c, beta))
		default:
			return t.combine(kernel.Plus, x, c)
		}
	})
}

func lowerMatMul(n *node) lowering {
	if weights := n.packMatrix(false); weights != nil {
		n.isOnlyLowered = true
		return onlyFloats(func(t *tracer, in []*plan.Array) *plan.Array { return t.Linear(in[0], weights, nil) })
	}
	return onFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		left, right, result := matrixShapes(in[0].Shape(), in[1].Shape())
		return t.Reshape(t.MatMul(t.Reshape(in[0], left), t.Reshape(in[1], right)), result)
	})
}

// lowerEinsum handles two operands without a repeated subscript.
func lowerEinsum(n *node) lowering {
	terms, result := n.equation()
	repeats := func(term string) bool {
		return len(slices.Compact(slices.Sorted(slices.Values([]rune(term))))) < len(term)
	}
	if len(terms) != 2 || slices.ContainsFunc(terms, repeats) {
		return nil
	}
	return onFloats(func(t *tracer, in []*plan.Array) *plan.Array {
		c := newContraction(terms, result, in[0].Shape(), in[1].Shape())
		operand := func(i int, groups ...[]rune) *plan.Array {
			letters := slices.Concat(groups...)
			var order, shape []int
			for _, letter := range letters {
				if dim := slices.Index([]rune(terms[i]), letter); dim >= 0 {
					order, shape = append(order, dim), append(shape, in[i].Shape()[dim])
				} else {
					shape = append(shape, 1)
				}
			}
			return t.Reshape(t.Expand(t.Reshape(t.Transpose(in[i], order), shape), c.shapeOf(letters)), mapSlice(groups, c.extent))
		}
		product := t.MatMul(operand(0, c.batch, c.rows, c.inner), operand(1, c.batch, c.inner, c.cols))
		shape, order := c.result()
		return t.Transpose(t.Reshape(product, shape), order)
	})
}
