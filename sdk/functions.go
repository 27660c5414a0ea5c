package sdk

import (
	"fmt"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// The functions that models are made of, each with its gradient. They compute what the operators of these names do in ONNX.

// MatMul multiplies matrices. A parameter is one matrix for all records; where both values have more than two dimensions, the last two
// are those of matrices.
func (v *Value) MatMul(w *Value) *Value {
	out := v.graph.compute("MatMul", nil, v, w)
	shape := w.tensor.Shape()
	if len(shape) != 2 {
		return out.through(func(gradient []float32) { matricesBack(v, w, shaped(gradient, out.tensor.Shape())) }, v, w)
	}
	depth, width := shape[0], shape[1]
	return out.through(func(gradient []float32) {
		rows := len(gradient) / width
		if v.learns() {
			part := make([]float32, rows*depth)
			kernel.Product(false, true, rows, depth, width, gradient, width, w.numbers(), width, part, depth)
			v.add(part)
		}
		if w.learns() {
			part := make([]float32, depth*width)
			kernel.Product(true, false, depth, width, rows, v.numbers(), depth, gradient, width, part, width)
			w.add(part)
		}
	}, v, w)
}

// matricesBack is for a matrix of each record.
func matricesBack(a, b *Value, gradient tensor.Tensor) {
	turned := func(v *Value) tensor.Tensor {
		order := make([]int64, v.tensor.Dims())
		for i := range order {
			order[i] = int64(i)
		}
		last := len(order) - 1
		order[last], order[last-1] = order[last-1], order[last]
		return apply("Transpose", integers("perm", order...), v.tensor)
	}
	a.add(numbers(shrunk(apply("MatMul", nil, gradient, turned(b)), a.tensor.Shape())))
	b.add(numbers(shrunk(apply("MatMul", nil, turned(a), gradient), b.tensor.Shape())))
}

// Add returns the sum. As in all functions of two values, a dimension that one of them lacks, or that is 1 there, is repeated.
func (v *Value) Add(w *Value) *Value {
	return v.combine("Add", w, func(g tensor.Tensor) (tensor.Tensor, tensor.Tensor) { return g, g })
}

// Sub returns the difference.
func (v *Value) Sub(w *Value) *Value {
	return v.combine("Sub", w, func(g tensor.Tensor) (tensor.Tensor, tensor.Tensor) { return g, apply("Neg", nil, g) })
}

// Mul returns the products of the elements.
func (v *Value) Mul(w *Value) *Value {
	return v.combine("Mul", w, func(g tensor.Tensor) (tensor.Tensor, tensor.Tensor) {
		return apply("Mul", nil, g, w.tensor), apply("Mul", nil, g, v.tensor)
	})
}

// Div returns the quotients of the elements.
func (v *Value) Div(w *Value) *Value {
	return v.combine("Div", w, func(g tensor.Tensor) (tensor.Tensor, tensor.Tensor) {
		first := apply("Div", nil, g, w.tensor)
		return first, apply("Neg", nil, apply("Mul", nil, first, apply("Div", nil, v.tensor, w.tensor)))
	})
}

// combine is a function of two values, element by element. back returns the gradients of both in the shape of the result.
func (v *Value) combine(operator string, w *Value, back func(gradient tensor.Tensor) (tensor.Tensor, tensor.Tensor)) *Value {
	out := v.graph.compute(operator, nil, v, w)
	return out.through(func(gradient []float32) {
		first, second := back(shaped(gradient, out.tensor.Shape()))
		if v.learns() {
			v.add(numbers(shrunk(first, v.tensor.Shape())))
		}
		if w.learns() {
			w.add(numbers(shrunk(second, w.tensor.Shape())))
		}
	}, v, w)
}

// Relu returns the values, with 0 in the place of negative ones.
func (v *Value) Relu() *Value { return v.bend("Relu", kernel.ReluGrad) }

// Tanh returns the hyperbolic tangent of each value.
func (v *Value) Tanh() *Value { return v.bend("Tanh", kernel.TanhGrad) }

// Sigmoid returns 1 / (1 + e^-x) of each value.
func (v *Value) Sigmoid() *Value { return v.bend("Sigmoid", kernel.SigmoidGrad) }

// Exp returns e^x of each value.
func (v *Value) Exp() *Value {
	return v.bend("Exp", func(to, gradient, out []float32) {
		for i, g := range gradient {
			to[i] = g * out[i]
		}
	})
}

// Sqrt returns the square root of each value.
func (v *Value) Sqrt() *Value {
	return v.bend("Sqrt", func(to, gradient, out []float32) {
		for i, g := range gradient {
			to[i] = g / (2 * out[i])
		}
	})
}

// bend is a function of each value whose gradient follows from what it gives.
func (v *Value) bend(operator string, back func(to, gradient, out []float32)) *Value {
	out := v.graph.compute(operator, nil, v)
	return out.through(func(gradient []float32) {
		part := make([]float32, len(gradient))
		back(part, gradient, out.numbers())
		v.add(part)
	}, v)
}

// Log returns the natural logarithm of each value.
func (v *Value) Log() *Value {
	out := v.graph.compute("Log", nil, v)
	return out.through(func(gradient []float32) {
		part := make([]float32, len(gradient))
		for i, x := range v.numbers() {
			part[i] = gradient[i] / x
		}
		v.add(part)
	}, v)
}

// Softmax makes shares of the last dimension: all positive, with the sum 1.
func (v *Value) Softmax() *Value {
	out := v.graph.compute("Softmax", integer("axis", -1), v)
	return out.through(func(gradient []float32) {
		y, part := out.numbers(), make([]float32, len(gradient))
		width := out.tensor.Shape()[out.tensor.Dims()-1]
		for i := 0; i < len(y); i += width {
			row, g := y[i:i+width], gradient[i:i+width]
			mean := kernel.Dot(row, g)
			for j, share := range row {
				part[i+j] = share * (g[j] - mean)
			}
		}
		v.add(part)
	}, v)
}

// Sum adds up a dimension, of which 1 is left. Negative numbers count from the last one.
func (v *Value) Sum(dimension int) *Value {
	out := v.graph.compute("ReduceSum", nil, v, v.graph.wholes(dimension))
	return out.through(func(gradient []float32) { v.add(numbers(stretched(gradient, out, v))) }, v)
}

// Mean returns the mean of a dimension, of which 1 is left. Negative numbers count from the last one.
func (v *Value) Mean(dimension int) *Value {
	shape := v.tensor.Shape()
	if dimension < -len(shape) || dimension >= len(shape) {
		panic(Mistake(fmt.Sprintf("dimension %d is out of range for shape %v", dimension, shape)))
	}
	count := shape[(dimension+len(shape))%len(shape)]
	return v.Sum(dimension).Mul(v.graph.Number(1 / float32(count)))
}

// stretched repeats the gradient of a value along the dimensions that it has lost since.
func stretched(gradient []float32, out, v *Value) tensor.Tensor {
	return apply("Expand", nil, shaped(gradient, out.tensor.Shape()), wholes(v.tensor.Shape()...))
}

// Reshape gives what belongs to a record another shape; -1 stands for whatever is left.
func (v *Value) Reshape(shape ...int) *Value {
	out := v.graph.compute("Reshape", nil, v, v.graph.wholes(append([]int{0}, shape...)...))
	return out.through(v.add, v)
}

// Transpose puts the dimensions of a record into another order: 0 is the first one after the records.
func (v *Value) Transpose(order ...int) *Value {
	forward, back := []int64{0}, make([]int64, len(order)+1)
	for i, d := range order {
		if d < 0 || d >= len(order) {
			panic(Mistake(fmt.Sprintf("%v is not a permutation of %d dimensions", order, len(order))))
		}
		forward = append(forward, int64(d+1))
		back[d+1] = int64(i + 1)
	}
	out := v.graph.compute("Transpose", integers("perm", forward...), v)
	return out.through(func(gradient []float32) {
		v.add(numbers(apply("Transpose", integers("perm", back...), shaped(gradient, out.tensor.Shape()))))
	}, v)
}

// Concat puts values side by side, along the last dimension.
func Concat(first *Value, others ...*Value) *Value {
	all := append([]*Value{first}, others...)
	out := first.graph.compute("Concat", integer("axis", -1), all...)
	return out.through(func(gradient []float32) {
		width, at := out.tensor.Shape()[out.tensor.Dims()-1], 0
		for _, v := range all {
			own := v.tensor.Shape()[v.tensor.Dims()-1]
			if v.learns() {
				part := make([]float32, 0, v.tensor.Size())
				for i := at; i < len(gradient); i += width {
					part = append(part, gradient[i:i+own]...)
				}
				v.add(part)
			}
			at += own
		}
	}, all...)
}

// shrunk adds up what was repeated to reach the shape of a result.
func shrunk(t tensor.Tensor, shape []int) tensor.Tensor {
	before := t.Shape()
	if slices.Equal(before, shape) {
		return t
	}
	lead := len(before) - len(shape)
	if slices.Equal(before[lead:], shape) { // the usual bias
		sum := make([]float32, size(shape))
		kernel.SumRows(sum, numbers(t), t.Size()/max(len(sum), 1), len(sum))
		return shaped(sum, shape)
	}
	var repeated []int
	for i, n := range before {
		if i < lead || shape[i-lead] == 1 && n > 1 {
			repeated = append(repeated, i)
		}
	}
	return shaped(numbers(apply("ReduceSum", nil, t, wholes(repeated...))), shape)
}

func size(shape []int) int {
	n := 1
	for _, d := range shape {
		n *= d
	}
	return n
}

// shaped returns a tensor of these numbers.
func shaped(list []float32, shape []int) tensor.Tensor {
	if len(shape) == 0 {
		return tensor.New(tensor.FromScalar(list[0]))
	}
	return tensor.New(tensor.WithShape(shape...), tensor.WithBacking(list))
}

// wholes returns a constant for what operators take as a list of whole numbers.
func (g *Graph) wholes(list ...int) *Value { return g.Constant(wholes(list...)) }

func wholes(list ...int) tensor.Tensor {
	wide := make([]int64, len(list))
	for i, x := range list {
		wide[i] = int64(x)
	}
	return tensor.New(tensor.WithShape(len(list)), tensor.WithBacking(wide))
}

func integer(name string, value int) []*onnxpb.AttributeProto {
	return []*onnxpb.AttributeProto{{Name: name, Type: onnxpb.AttributeProto_INT, I: int64(value)}}
}

func integers(name string, values ...int64) []*onnxpb.AttributeProto {
	return []*onnxpb.AttributeProto{{Name: name, Type: onnxpb.AttributeProto_INTS, Ints: values}}
}
