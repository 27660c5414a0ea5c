package onnx

import (
	"runtime"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnx/internal/plan"
)

// element is the set of run-time element types.
type element interface {
	float32 | float64 | int64 | bool | string
}

// dense returns a tensor backed by list.
func dense[T element](shape []int, list []T) tensor.Tensor {
	if len(shape) == 0 {
		return tensor.New(tensor.FromScalar(list[0]))
	}
	return tensor.New(tensor.WithShape(shape...), tensor.WithBacking(list))
}

// values returns the elements of t, which must have type T.
func values[T element](t tensor.Tensor) []T {
	if t == nil {
		fail("an input is missing")
	}
	if t.Size() == 0 {
		return nil // Data would panic.
	}
	data := t.Data()
	runtime.KeepAlive(t) // Data briefly holds the memory only as a uintptr.
	switch list := data.(type) {
	case []T:
		return list
	case T: // scalar
		return []T{list}
	}
	fail("an input has the unexpected type %v", t.Dtype())
	return nil
}

// dispatch calls the function that matches the element type of t. It fails if that function is nil.
func dispatch[R any](
	t tensor.Tensor, float func([]float32) R, double func([]float64) R, intFunc func([]int64) R, boolFunc func([]bool) R, text func([]string) R,
) (result R) {
	if t == nil {
		fail("an input is missing")
	}
	switch t.Dtype() {
	case tensor.Float32:
		if float != nil {
			return float(values[float32](t))
		}
	case tensor.Float64:
		if double != nil {
			return double(values[float64](t))
		}
	case tensor.Int64:
		if intFunc != nil {
			return intFunc(values[int64](t))
		}
	case tensor.Bool:
		if boolFunc != nil {
			return boolFunc(values[bool](t))
		}
	case tensor.String:
		if text != nil {
			return text(values[string](t))
		}
	}
	fail("type %v is not supported", t.Dtype())
	return result
}

// mover has the operations that only move elements, and therefore apply to every element type.
type mover interface {
	reshape(t tensor.Tensor, shape []int) tensor.Tensor
	materialize(t tensor.Tensor, v view) tensor.Tensor
	join(in []tensor.Tensor, shape []int, dim int) tensor.Tensor
	take(t tensor.Tensor, result []int, dim int, indices []int64) tensor.Tensor
	where(cond []bool, ifTrue, ifFalse tensor.Tensor, shape []int) tensor.Tensor
}

// typedMover is the mover for elements of type T.
type typedMover[T element] struct{}

func moverOf(t tensor.Tensor) mover {
	if t == nil {
		fail("an input is missing")
	}
	switch t.Dtype() {
	case tensor.Float32:
		return typedMover[float32]{}
	case tensor.Float64:
		return typedMover[float64]{}
	case tensor.Int64:
		return typedMover[int64]{}
	case tensor.Bool:
		return typedMover[bool]{}
	case tensor.String:
		return typedMover[string]{}
	}
	fail("type %v is not supported", t.Dtype())
	return nil
}

func size(shape []int) int {
	n := 1
	for _, d := range shape {
		n *= d
	}
	return n
}

// maxValues bounds the size of an expanded tensor, since a tiny file can request any size.
const maxValues = 1 << 28

// checkedSize returns the number of elements of an untrusted shape. It fails if the shape is invalid or too large.
func checkedSize(shape []int) int {
	n := 1
	for _, d := range shape {
		if d < 0 || (d > 0 && n > maxValues/d) {
			fail("shape %v is invalid or too large", shape)
		}
		n *= d
	}
	return n
}

// strides returns the row-major strides of a shape.
func strides(shape []int) []int {
	s, n := make([]int, len(shape)), 1
	for i := len(shape) - 1; i >= 0; i-- {
		s[i] = n
		n *= shape[i]
	}
	return s
}

// axis normalizes a possibly negative axis and checks its range.
func axis(a, dimensions int) int {
	if a < 0 {
		a += dimensions
	}
	if a < 0 || a >= max(dimensions, 1) {
		fail("axis %d is out of range for %d dimensions", a, dimensions)
	}
	return a
}

// reshape returns a tensor that shares the values of t but has the given shape.
func reshape(t tensor.Tensor, shape []int) tensor.Tensor {
	if size(shape) != t.Size() {
		fail("cannot reshape %d values to %v", t.Size(), shape)
	}
	return moverOf(t).reshape(t, shape)
}

func (typedMover[T]) reshape(t tensor.Tensor, shape []int) tensor.Tensor {
	return dense(shape, values[T](t))
}

// view is a strided view of a tensor: element (i, j, …) is at offset + i·strides[0] + j·strides[1] + ….
type view struct {
	shape, strides []int
	offset         int
}

// materialize copies the elements of t that the view selects. Transposing, slicing and broadcasting all use it.
func (v view) materialize(t tensor.Tensor) tensor.Tensor { return moverOf(t).materialize(t, v) }

func (typedMover[T]) materialize(t tensor.Tensor, v view) tensor.Tensor {
	return dense(v.shape, pick(v, values[T](t)))
}

func pick[T any](v view, from []T) []T {
	to := make([]T, checkedSize(v.shape))
	if len(to) == 0 {
		return to
	}
	if len(v.shape) == 0 {
		to[0] = from[v.offset]
		return to
	}
	last := len(v.shape) - 1
	width, stride := v.shape[last], v.strides[last]
	pos, offset := make([]int, last), v.offset
	for row := to; ; {
		switch stride {
		case 1:
			copy(row[:width], from[offset:offset+width])
		default:
			for i := range width {
				row[i] = from[offset+i*stride]
			}
		}
		row = row[width:]
		if len(row) == 0 {
			return to
		}
		for d := last - 1; ; d-- {
			pos[d]++
			offset += v.strides[d]
			if pos[d] < v.shape[d] {
				break
			}
			offset -= v.strides[d] * v.shape[d]
			pos[d] = 0
		}
	}
}

// transpose permutes the dimensions of t.
func transpose(t tensor.Tensor, order []int) tensor.Tensor {
	all := strides(t.Shape())
	v := view{shape: make([]int, len(order)), strides: make([]int, len(order))}
	for i, d := range order {
		v.shape[i], v.strides[i] = t.Shape()[d], all[d]
	}
	return v.materialize(t)
}

// broadcastTo expands t to shape by repeating dimensions of size 1.
func broadcastTo(t tensor.Tensor, shape []int) tensor.Tensor {
	if slices.Equal(t.Shape(), shape) {
		return t
	}
	v := view{shape: shape, strides: make([]int, len(shape))}
	extraDims := len(shape) - t.Dims()
	for i, stride := range strides(t.Shape()) {
		if t.Shape()[i] != 1 {
			v.strides[extraDims+i] = stride
		}
	}
	return v.materialize(t)
}

// broadcastShape returns the shape to which a and b both broadcast.
func broadcastShape(a, b []int) []int {
	shape, ok := plan.BroadcastShape(a, b)
	if !ok {
		fail("incompatible shapes %v and %v", a, b)
	}
	return shape
}

// singleOutput adapts a function with one output to an opFunc.
func singleOutput(f func(in []tensor.Tensor) tensor.Tensor) opFunc {
	return func(in []tensor.Tensor) []tensor.Tensor { return []tensor.Tensor{f(in)} }
}
