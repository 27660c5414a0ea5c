package onnx

import (
	"cmp"
	"slices"

	"gorgonia.org/tensor"
)

// Operators that depend on element positions.

func rangeOf(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		return dispatch(in[0], func([]float32) tensor.Tensor { return arange[float32](in) }, func([]float64) tensor.Tensor { return arange[float64](in) },
			func([]int64) tensor.Tensor { return arange[int64](in) }, nil, nil)
	})
}

func arange[T number](in []tensor.Tensor) tensor.Tensor {
	start, end, step := values[T](in[0])[0], values[T](in[1])[0], values[T](in[2])[0]
	if step == 0 {
		fail("the step is 0")
	}
	steps := float64(end-start) / float64(step)
	if steps > maxValues {
		fail("the range up to %v is too large", end)
	}
	list := []T{}
	for i := 0; float64(i) < steps; i++ {
		list = append(list, start+T(i)*step)
	}
	return dense([]int{len(list)}, list)
}

// triangle implements Trilu, which keeps the upper or lower triangle of each matrix.
func triangle(n *node) opFunc {
	upper := n.int("upper", 1) != 0
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape, diagonal := in[0].Shape(), 0
		if k := optional(in, 1); k != nil {
			diagonal = int(values[int64](k)[0])
		}
		rows, cols := shape[len(shape)-2], shape[len(shape)-1]
		isKept := func(i int) bool {
			row, col := i/cols%rows, i%cols
			return (upper && col-row >= diagonal) || (!upper && col-row <= diagonal)
		}
		return dispatch(in[0], func(x []float32) tensor.Tensor { return dense(shape, maskElements(x, isKept)) },
			func(x []float64) tensor.Tensor { return dense(shape, maskElements(x, isKept)) },
			func(x []int64) tensor.Tensor { return dense(shape, maskElements(x, isKept)) },
			func(x []bool) tensor.Tensor { return dense(shape, maskElements(x, isKept)) }, nil)
	})
}

func maskElements[T element](x []T, isKept func(int) bool) []T {
	to := make([]T, len(x))
	for i := range x {
		if isKept(i) {
			to[i] = x[i]
		}
	}
	return to
}

// cumSum computes the cumulative sum along an axis.
func cumSum(n *node) opFunc {
	exclusive, reverse := n.int("exclusive", 0) != 0, n.int("reverse", 0) != 0
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		dim := axis(int(values[int64](in[1])[0]), len(shape))
		return dispatch(in[0], func(x []float32) tensor.Tensor { return dense(shape, prefixSums(x, shape, dim, exclusive, reverse)) },
			func(x []float64) tensor.Tensor { return dense(shape, prefixSums(x, shape, dim, exclusive, reverse)) },
			func(x []int64) tensor.Tensor { return dense(shape, prefixSums(x, shape, dim, exclusive, reverse)) }, nil, nil)
	})
}

func prefixSums[T number](x []T, shape []int, dim int, exclusive, backward bool) []T {
	to := make([]T, len(x))
	inner, length := size(shape[dim+1:]), shape[dim]
	for line := range len(x) / max(length, 1) {
		pos := line/inner*inner*length + line%inner
		var sum T
		for i := range length {
			if backward {
				i = length - 1 - i
			}
			now := pos + i*inner
			if exclusive {
				to[now] = sum
			}
			sum += x[now]
			if !exclusive {
				to[now] = sum
			}
		}
	}
	return to
}

// gatherElements selects one element per index. The index replaces the element's coordinate along the axis.
func gatherElements(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		from, shape := in[0].Shape(), in[1].Shape()
		dim := axis(n.int("axis", 0), len(from))
		if len(from) != len(shape) {
			fail("incompatible ranks %d and %d", len(from), len(shape))
		}
		indices, steps := values[int64](in[1]), strides(from)
		positions := make([]int, len(indices))
		for i, index := range indices {
			if index < 0 {
				index += int64(from[dim])
			}
			if index < 0 || index >= int64(from[dim]) {
				fail("%w: %d is outside the range 0 to %d", ErrValue, indices[i], from[dim]-1)
			}
			rest := i
			for d := len(shape) - 1; d >= 0; d-- {
				pos := rest % shape[d]
				rest /= shape[d]
				if d == dim {
					pos = int(index)
				}
				positions[i] += pos * steps[d]
			}
		}
		return dispatch(in[0], func(x []float32) tensor.Tensor { return dense(shape, pickAll(x, positions)) },
			func(x []float64) tensor.Tensor { return dense(shape, pickAll(x, positions)) },
			func(x []int64) tensor.Tensor { return dense(shape, pickAll(x, positions)) },
			func(x []bool) tensor.Tensor { return dense(shape, pickAll(x, positions)) }, nil)
	})
}

func pickAll[T element](x []T, positions []int) []T {
	to := make([]T, len(positions))
	for i, pos := range positions {
		to[i] = x[pos]
	}
	return to
}

// topK returns the k largest or smallest values along an axis, with their indexes.
func topK(n *node) opFunc {
	largest := n.int("largest", 1) != 0
	return func(in []tensor.Tensor) []tensor.Tensor {
		shape := in[0].Shape()
		dim := axis(n.int("axis", -1), len(shape))
		k := int(values[int64](in[1])[0])
		if k < 0 || k > shape[dim] {
			fail("cannot select %d of %d values", k, shape[dim])
		}
		result := slices.Clone([]int(shape))
		result[dim] = k
		x := values[float32](in[0])
		inner, length := size(shape[dim+1:]), shape[dim]
		best, positions := make([]float32, size(result)), make([]int64, size(result))
		order := make([]int64, length)
		for first := range len(x) / max(length, 1) {
			block, column := first/inner, first%inner
			value := func(i int64) float32 { return x[(block*length+int(i))*inner+column] }
			for i := range order {
				order[i] = int64(i)
			}
			slices.SortStableFunc(order, func(a, b int64) int {
				if largest {
					a, b = b, a
				}
				return cmp.Compare(-value(b), -value(a)) // NaN sorts as the largest, as in onnxruntime and PyTorch.
			})
			for i, pos := range order[:k] {
				best[(block*k+i)*inner+column], positions[(block*k+i)*inner+column] = value(pos), pos
			}
		}
		return []tensor.Tensor{dense(result, best), dense(result, positions)}
	}
}
