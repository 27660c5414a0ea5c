package onnx

import (
	"slices"

	"gorgonia.org/tensor"
)

// pad implements Pad. Negative pads crop.
func pad(n *node) opFunc {
	mode := n.str("mode", "constant")
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		inShape := []int(in[0].Shape())
		padBegin, padEnd, shape := n.padding(inShape, in)
		// Compute the source index of each output element, one dimension at a time. -1 selects the fill value.
		positions := []int{0}
		for d := range shape {
			var next []int
			// Negative pads crop first, so cropped elements are not repeated.
			cropped := max(-padBegin[d], 0)
			kept := max(inShape[d]-cropped-max(-padEnd[d], 0), 0)
			for _, pos := range positions {
				for i := range max(shape[d], 0) {
					from := padSource(i-max(padBegin[d], 0), kept, mode)
					if pos < 0 || from < 0 {
						next = append(next, -1)
					} else {
						next = append(next, pos*inShape[d]+cropped+from)
					}
				}
			}
			positions = next
		}
		fill := optional(in, 2)
		return dispatch(in[0], func(x []float32) tensor.Tensor {
			return dense(shape, gatherOrFill(x, positions, fill, n.float("value", 0)))
		},
			func(x []float64) tensor.Tensor {
				return dense(shape, gatherOrFill(x, positions, fill, float64(n.float("value", 0))))
			},
			func(x []int64) tensor.Tensor { return dense(shape, gatherOrFill(x, positions, fill, 0)) }, nil, nil)
	})
}

// padding returns the pads of each dimension of a first input of the given shape, and the shape of the result.
func (n *node) padding(inShape []int, in []tensor.Tensor) (before, after, shape []int) {
	pads, axes := n.axes("pads", in, 1), n.axes("", in, 3)
	before, after, shape = make([]int, len(inShape)), make([]int, len(inShape)), slices.Clone(inShape)
	for i := range len(pads) / 2 {
		dim := i
		if len(axes) > 0 {
			dim = axis(axes[i], len(inShape))
		}
		before[dim], after[dim] = pads[i], pads[i+len(pads)/2]
		shape[dim] += before[dim] + after[dim]
	}
	checkedSize(shape)
	return before, after, shape
}

// padSource maps a possibly out-of-range coordinate to its source coordinate, or to -1 for the fill value.
func padSource(i, size int, mode string) int {
	if i >= 0 && i < size {
		return i
	}
	switch {
	case mode == "constant" || size == 0:
		return -1
	case mode == "edge" || size == 1:
		return min(max(i, 0), size-1)
	case mode == "wrap":
		return (i%size + size) % size
	case mode == "reflect":
		period := 2 * (size - 1)
		i = (i%period + period) % period
		return min(i, period-i)
	}
	fail("unknown padding mode %s", mode)
	return -1
}

func gatherOrFill[T element](x []T, positions []int, fill tensor.Tensor, fallback T) []T {
	if fill != nil {
		fallback = values[T](fill)[0]
	}
	to := make([]T, len(positions))
	for i, pos := range positions {
		to[i] = fallback
		if pos >= 0 {
			to[i] = x[pos]
		}
	}
	return to
}
