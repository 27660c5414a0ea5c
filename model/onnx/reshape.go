package onnx

import (
	"slices"

	"gorgonia.org/tensor"
)

// Operators that query or change shapes.

func shapeOf(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor { return n.describeShape(in[0].Shape()) })
}

// describeShape returns the output of Shape or Size.
func (n *node) describeShape(shape []int) tensor.Tensor {
	if n.GetOpType() == "Size" {
		return dense(nil, []int64{int64(size(shape))})
	}
	clip := func(dim int) int {
		if dim < 0 {
			dim += len(shape)
		}
		return min(max(dim, 0), len(shape))
	}
	from, to := clip(n.int("start", 0)), clip(n.int("end", len(shape)))
	return intTensor(shape[from:max(from, to)])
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

// reshaping implements the operators of newShape.
func reshaping(n *node) opFunc {
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor { return reshape(in[0], n.newShape(in[0].Shape(), in)) })
}

// newShape returns the shape that Flatten, Squeeze, Unsqueeze or Reshape gives to a first input of the given shape.
func (n *node) newShape(shape []int, in []tensor.Tensor) []int {
	switch n.GetOpType() {
	case "Flatten":
		dim := n.int("axis", 1)
		if dim < 0 {
			dim += len(shape)
		}
		return []int{size(shape[:dim]), size(shape[dim:])}
	case "Squeeze":
		return squeezed(shape, n.axes("axes", in, 1))
	case "Unsqueeze":
		return unsqueezed(shape, n.axes("axes", in, 1))
	}
	return n.reshaped(shape, slices.Clone(n.axes("shape", in, 1)))
}

// reshaped completes the target shape of Reshape.
func (n *node) reshaped(inShape, shape []int) []int {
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
	count := size(inShape)
	if inferredDim >= 0 {
		if knownSize == 0 || count%knownSize != 0 {
			fail("cannot reshape %d values to %v", count, shape)
		}
		shape[inferredDim] = count / knownSize
	}
	if n.batch > 0 {
		scaleBatch(shape, inShape)
	}
	if size(shape) != count || slices.ContainsFunc(shape, func(d int) bool { return d < 0 }) {
		fail("cannot reshape %d values to %v", count, shape)
	}
	return shape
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

func squeezed(inShape, axes []int) (shape []int) {
	axes = mapSlice(axes, func(a int) int { return axis(a, len(inShape)) })
	for i, d := range inShape {
		isNamed := slices.Contains(axes, i)
		if isNamed && d != 1 {
			fail("dimension %d of %v is not 1", i, inShape)
		}
		if !isNamed && (len(axes) > 0 || d != 1) {
			shape = append(shape, d)
		}
	}
	return shape
}

func unsqueezed(inShape, axes []int) []int {
	shape := make([]int, len(inShape)+len(axes))
	for _, a := range axes {
		shape[axis(a, len(shape))] = 1
	}
	for i := range shape {
		if shape[i] == 0 {
			shape[i], inShape = inShape[0], inShape[1:]
		}
	}
	return shape
}
