package onnx

import (
	"slices"

	"gorgonia.org/tensor"
)

// Operators that query or change shapes.

func shapeOf(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		clip := func(dim int) int {
			if dim < 0 {
				dim += len(shape)
			}
			return min(max(dim, 0), len(shape))
		}
		from, to := clip(n.int("start", 0)), clip(n.int("end", len(shape)))
		return intTensor(shape[from:max(from, to)])
	})
}

func sizeOf(*node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor { return dense(nil, []int64{int64(in[0].Size())}) })
}

func constantOfShape(n *node) opFunc {
	value := n.tensor("value")
	if value == nil {
		value = dense([]int{1}, []float32{0})
	}
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := convert[int](values[int64](in[0]))
		return broadcastTo(reshape(value, nil), shape)
	})
}

func reshapeTo(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape, inShape := slices.Clone(n.axes("shape", in, 1)), in[0].Shape()
		knownSize, inferredDim := 1, -1
		for i, d := range shape {
			switch {
			case d == -1:
				inferredDim = i
				continue
			case d == 0 && n.int("allowzero", 0) == 0:
				if i >= len(inShape) {
					fail("shape %v copies a dimension that %v does not have", shape, inShape)
				}
				shape[i] = inShape[i]
			}
			knownSize *= shape[i]
		}
		if inferredDim >= 0 {
			if knownSize == 0 || in[0].Size()%knownSize != 0 {
				fail("cannot reshape %d values to %v", in[0].Size(), shape)
			}
			shape[inferredDim] = in[0].Size() / knownSize
		}
		if n.batch > 0 {
			scaleBatch(shape, inShape)
		}
		return reshape(in[0], shape)
	})
}

// scaleBatch adapts a target shape that has the batch size of the export example baked in, by scaling the first
// dimension that differs from the input shape. The heuristic is right for flattening images but wrong for some
// transformers, so callers must verify the outputs of large batches against small ones.
func scaleBatch(shape, inShape []int) {
	if have, want := size(inShape), size(shape); want > 0 && have != want && have%want == 0 {
		for i := range shape {
			if i >= len(inShape) || shape[i] != inShape[i] {
				shape[i] *= have / want
				return
			}
		}
	}
}

func flatten(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		dim := n.int("axis", 1)
		if dim < 0 {
			dim += len(shape)
		}
		return reshape(in[0], []int{size(shape[:dim]), size(shape[dim:])})
	})
}

func squeeze(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		axes, inShape := n.axes("axes", in, 1), in[0].Shape()
		for i := range axes {
			axes[i] = axis(axes[i], len(inShape))
		}
		var shape []int
		for i, d := range inShape {
			if len(axes) == 0 && d == 1 {
				continue
			}
			if slices.Contains(axes, i) {
				if d != 1 {
					fail("dimension %d of %v is not 1", i, inShape)
				}
				continue
			}
			shape = append(shape, d)
		}
		return reshape(in[0], shape)
	})
}

func unsqueeze(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		axes := n.axes("axes", in, 1)
		shape, rest := make([]int, in[0].Dims()+len(axes)), []int(in[0].Shape())
		for i := range axes {
			shape[axis(axes[i], len(shape))] = 1
		}
		for i := range shape {
			if shape[i] == 0 {
				shape[i], rest = rest[0], rest[1:]
			}
		}
		return reshape(in[0], shape)
	})
}
