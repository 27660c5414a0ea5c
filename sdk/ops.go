package sdk

import (
	"fmt"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/onnxpb"
)

// This file has the differentiable operations on values. Each has the semantics of the ONNX operator of the same name.

// MatMul returns the matrix product. A two-dimensional w is shared by all records. If both values have more dimensions,
// it is a batched product over the last two.
func (v *Value) MatMul(w *Value) *Value {
	out := v.graph.compute("MatMul", nil, v, w)
	shape := w.tensor.Shape()
	if len(shape) != 2 {
		return out.withBackward(func(gradient []float32) { batchMatMulBackward(v, w, floatTensor(gradient, out.tensor.Shape())) }, v, w)
	}
	depth, width := shape[0], shape[1]
	return out.withBackward(func(gradient []float32) {
		rows := len(gradient) / width
		if v.needsGradient() {
			part := make([]float32, rows*depth)
			kernel.Product(false, true, rows, depth, width, gradient, width, w.floats(), width, part, depth)
			v.accumulate(part)
		}
		if w.needsGradient() {
			part := make([]float32, depth*width)
			kernel.Product(true, false, depth, width, rows, v.floats(), depth, gradient, width, part, width)
			w.accumulate(part)
		}
	}, v, w)
}

// batchMatMulBackward is the backward pass of a batched MatMul.
func batchMatMulBackward(a, b *Value, gradient tensor.Tensor) {
	transposed := func(v *Value) tensor.Tensor {
		order := make([]int64, v.tensor.Dims())
		for i := range order {
			order[i] = int64(i)
		}
		last := len(order) - 1
		order[last], order[last-1] = order[last-1], order[last]
		return apply("Transpose", intsAttribute("perm", order...), v.tensor)
	}
	a.accumulate(floats(sumToShape(apply("MatMul", nil, gradient, transposed(b)), a.tensor.Shape())))
	b.accumulate(floats(sumToShape(apply("MatMul", nil, transposed(a), gradient), b.tensor.Shape())))
}

// Add returns the elementwise sum. Like all binary operations, it broadcasts dimensions that are missing or have size
// 1.
func (v *Value) Add(w *Value) *Value {
	return v.binaryOp("Add", w, func(g tensor.Tensor) (tensor.Tensor, tensor.Tensor) { return g, g })
}

// Sub returns the elementwise difference.
func (v *Value) Sub(w *Value) *Value {
	return v.binaryOp("Sub", w, func(g tensor.Tensor) (tensor.Tensor, tensor.Tensor) { return g, apply("Neg", nil, g) })
}

// Mul returns the elementwise product.
func (v *Value) Mul(w *Value) *Value {
	return v.binaryOp("Mul", w, func(g tensor.Tensor) (tensor.Tensor, tensor.Tensor) {
		return apply("Mul", nil, g, w.tensor), apply("Mul", nil, g, v.tensor)
	})
}

// Div returns the elementwise quotient.
func (v *Value) Div(w *Value) *Value {
	return v.binaryOp("Div", w, func(g tensor.Tensor) (tensor.Tensor, tensor.Tensor) {
		first := apply("Div", nil, g, w.tensor)
		return first, apply("Neg", nil, apply("Mul", nil, first, apply("Div", nil, v.tensor, w.tensor)))
	})
}

// binaryOp applies an elementwise binary operator. backprop returns both input gradients in the shape of the result.
func (v *Value) binaryOp(operator string, w *Value, backprop func(gradient tensor.Tensor) (tensor.Tensor, tensor.Tensor)) *Value {
	out := v.graph.compute(operator, nil, v, w)
	return out.withBackward(func(gradient []float32) {
		first, second := backprop(floatTensor(gradient, out.tensor.Shape()))
		if v.needsGradient() {
			v.accumulate(floats(sumToShape(first, v.tensor.Shape())))
		}
		if w.needsGradient() {
			w.accumulate(floats(sumToShape(second, w.tensor.Shape())))
		}
	}, v, w)
}

// Relu returns max(x, 0) of each value.
func (v *Value) Relu() *Value { return v.unaryOp("Relu", kernel.ReluGrad) }

// Tanh returns the hyperbolic tangent of each value.
func (v *Value) Tanh() *Value { return v.unaryOp("Tanh", kernel.TanhGrad) }

// Sigmoid returns 1 / (1 + e^-x) of each value.
func (v *Value) Sigmoid() *Value { return v.unaryOp("Sigmoid", kernel.SigmoidGrad) }

// Exp returns e^x of each value.
func (v *Value) Exp() *Value {
	return v.unaryOp("Exp", func(to, gradient, out []float32) {
		for i, g := range gradient {
			to[i] = g * out[i]
		}
	})
}

// Sqrt returns the square root of each value.
func (v *Value) Sqrt() *Value {
	return v.unaryOp("Sqrt", func(to, gradient, out []float32) {
		for i, g := range gradient {
			to[i] = g / (2 * out[i])
		}
	})
}

// unaryOp applies an elementwise operator whose derivative can be computed from its output.
func (v *Value) unaryOp(operator string, backprop func(to, gradient, out []float32)) *Value {
	out := v.graph.compute(operator, nil, v)
	return out.withBackward(func(gradient []float32) {
		part := make([]float32, len(gradient))
		backprop(part, gradient, out.floats())
		v.accumulate(part)
	}, v)
}

// Log returns the natural logarithm of each value.
func (v *Value) Log() *Value {
	out := v.graph.compute("Log", nil, v)
	return out.withBackward(func(gradient []float32) {
		part := make([]float32, len(gradient))
		for i, x := range v.floats() {
			part[i] = gradient[i] / x
		}
		v.accumulate(part)
	}, v)
}

// Softmax returns the softmax over the last dimension.
func (v *Value) Softmax() *Value {
	out := v.graph.compute("Softmax", intAttribute("axis", -1), v)
	return out.withBackward(func(gradient []float32) {
		y, part := out.floats(), make([]float32, len(gradient))
		width := out.tensor.Shape()[out.tensor.Dims()-1]
		for i := 0; i < len(y); i += width {
			row, g := y[i:i+width], gradient[i:i+width]
			mean := kernel.Dot(row, g)
			for j, prob := range row {
				part[i+j] = prob * (g[j] - mean)
			}
		}
		v.accumulate(part)
	}, v)
}

// Sum sums over a dimension, which is kept with size 1. Negative dimensions count from the end.
func (v *Value) Sum(dimension int) *Value {
	out := v.graph.compute("ReduceSum", nil, v, v.graph.intConstant(dimension))
	return out.withBackward(func(gradient []float32) { v.accumulate(floats(broadcastGradient(gradient, out, v))) }, v)
}

// Mean averages over a dimension, which is kept with size 1. Negative dimensions count from the end.
func (v *Value) Mean(dimension int) *Value {
	shape := v.tensor.Shape()
	if dimension < -len(shape) || dimension >= len(shape) {
		panic(Mistake(fmt.Sprintf("dimension %d is out of range for shape %v", dimension, shape)))
	}
	count := shape[(dimension+len(shape))%len(shape)]
	return v.Sum(dimension).Mul(v.graph.Number(1 / float32(count)))
}

// broadcastGradient expands the gradient of a reduction to the shape of the reduction's input. v is that input, and out
// is the result.
func broadcastGradient(gradient []float32, out, v *Value) tensor.Tensor {
	return apply("Expand", nil, floatTensor(gradient, out.tensor.Shape()), intTensor(v.tensor.Shape()...))
}

// Reshape changes the shape of each record. A dimension of -1 is inferred.
func (v *Value) Reshape(shape ...int) *Value {
	out := v.graph.compute("Reshape", nil, v, v.graph.intConstant(append([]int{0}, shape...)...))
	return out.withBackward(v.accumulate, v)
}

// Transpose permutes the dimensions of each record. Dimension 0 is the first after the batch dimension.
func (v *Value) Transpose(order ...int) *Value {
	perm, inversePerm := []int64{0}, make([]int64, len(order)+1)
	for i, d := range order {
		if d < 0 || d >= len(order) {
			panic(Mistake(fmt.Sprintf("%v is not a permutation of %d dimensions", order, len(order))))
		}
		perm = append(perm, int64(d+1))
		inversePerm[d+1] = int64(i + 1)
	}
	out := v.graph.compute("Transpose", intsAttribute("perm", perm...), v)
	return out.withBackward(func(gradient []float32) {
		v.accumulate(floats(apply("Transpose", intsAttribute("perm", inversePerm...), floatTensor(gradient, out.tensor.Shape()))))
	}, v)
}

// Concat concatenates values along the last dimension.
func Concat(first *Value, others ...*Value) *Value {
	all := append([]*Value{first}, others...)
	out := first.graph.compute("Concat", intAttribute("axis", -1), all...)
	return out.withBackward(func(gradient []float32) {
		width, offset := out.tensor.Shape()[out.tensor.Dims()-1], 0
		for _, v := range all {
			partWidth := v.tensor.Shape()[v.tensor.Dims()-1]
			if v.needsGradient() {
				part := make([]float32, 0, v.tensor.Size())
				for i := offset; i < len(gradient); i += width {
					part = append(part, gradient[i:i+partWidth]...)
				}
				v.accumulate(part)
			}
			offset += partWidth
		}
	}, all...)
}

// sumToShape reverses broadcasting by summing t over the dimensions that were expanded from shape.
func sumToShape(t tensor.Tensor, shape []int) tensor.Tensor {
	inShape := t.Shape()
	if slices.Equal(inShape, shape) {
		return t
	}
	extraDims := len(inShape) - len(shape)
	if slices.Equal(inShape[extraDims:], shape) { // fast path for a bias
		sum := make([]float32, size(shape))
		kernel.SumRows(sum, floats(t), t.Size()/max(len(sum), 1), len(sum))
		return floatTensor(sum, shape)
	}
	var repeated []int
	for i, n := range inShape {
		if i < extraDims || (shape[i-extraDims] == 1 && n > 1) {
			repeated = append(repeated, i)
		}
	}
	return floatTensor(floats(apply("ReduceSum", nil, t, intTensor(repeated...))), shape)
}

func size(shape []int) int {
	n := 1
	for _, d := range shape {
		n *= d
	}
	return n
}

// floatTensor returns a tensor with the given shape, backed by list.
func floatTensor(list []float32, shape []int) tensor.Tensor {
	if len(shape) == 0 {
		return tensor.New(tensor.FromScalar(list[0]))
	}
	return tensor.New(tensor.WithShape(shape...), tensor.WithBacking(list))
}

// intConstant returns a constant int64 vector, for operator inputs such as axes and shapes.
func (g *Graph) intConstant(list ...int) *Value { return g.Constant(intTensor(list...)) }

func intTensor(list ...int) tensor.Tensor {
	values := make([]int64, len(list))
	for i, x := range list {
		values[i] = int64(x)
	}
	return tensor.New(tensor.WithShape(len(list)), tensor.WithBacking(values))
}

func intAttribute(name string, value int) []*onnxpb.AttributeProto {
	return []*onnxpb.AttributeProto{{Name: name, Type: onnxpb.AttributeProto_INT, I: int64(value)}}
}

func intsAttribute(name string, values ...int64) []*onnxpb.AttributeProto {
	return []*onnxpb.AttributeProto{{Name: name, Type: onnxpb.AttributeProto_INTS, Ints: values}}
}
