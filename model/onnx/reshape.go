package onnx

import (
	"slices"

	"gorgonia.org/tensor"
)

// Operators that query or change shapes.

func shapeOf(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		clip := func(at int) int {
			if at < 0 {
				at += len(shape)
			}
			return min(max(at, 0), len(shape))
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
		shape := toInts(values[int64](in[0]))
		return broadcastTo(reshape(value, nil), shape)
	})
}

func reshapeTo(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape, before := slices.Clone(n.axes("shape", in, 1)), in[0].Shape()
		rest, free := 1, -1
		for i, d := range shape {
			switch {
			case d == -1:
				free = i
				continue
			case d == 0 && n.int("allowzero", 0) == 0:
				if i >= len(before) {
					fail("shape %v copies a dimension that %v does not have", shape, before)
				}
				shape[i] = before[i]
			}
			rest *= shape[i]
		}
		if free >= 0 {
			if rest == 0 || in[0].Size()%rest != 0 {
				fail("cannot reshape %d values to %v", in[0].Size(), shape)
			}
			shape[free] = in[0].Size() / rest
		}
		if n.batch > 0 {
			scaleBatch(shape, before)
		}
		return reshape(in[0], shape)
	})
}

// scaleBatch adapts a target shape that has the batch size of the export example baked in, by scaling the first
// dimension that differs from the input shape. The heuristic is right for flattening images but wrong for some
// transformers, so callers must verify the outputs of large batches against small ones.
func scaleBatch(shape, before []int) {
	if have, want := size(before), size(shape); want > 0 && have != want && have%want == 0 {
		for i := range shape {
			if i >= len(before) || shape[i] != before[i] {
				shape[i] *= have / want
				return
			}
		}
	}
}

func flatten(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		at := n.int("axis", 1)
		if at < 0 {
			at += len(shape)
		}
		return reshape(in[0], []int{size(shape[:at]), size(shape[at:])})
	})
}

func squeeze(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		axes, before := n.axes("axes", in, 1), in[0].Shape()
		for i := range axes {
			axes[i] = axis(axes[i], len(before))
		}
		var shape []int
		for i, d := range before {
			if len(axes) == 0 && d == 1 {
				continue
			}
			if slices.Contains(axes, i) {
				if d != 1 {
					fail("dimension %d of %v is not 1", i, before)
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
