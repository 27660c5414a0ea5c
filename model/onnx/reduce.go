package onnx

import (
	"math"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/onnxpb"
)

// Reduction and normalization operators.

// moveAxesLast transposes t so that each run of width elements reduces to one result. reducedShape is the result shape
// without the reduced axes, and keepDimsShape is the shape with those axes set to 1.
func moveAxesLast(t tensor.Tensor, axes []int) (moved tensor.Tensor, width int, reducedShape, keepDimsShape []int) {
	shape := t.Shape()
	var order, last []int
	width, keepDimsShape = 1, slices.Clone([]int(shape))
	for i, d := range shape {
		if slices.Contains(axes, i) {
			last, width, keepDimsShape[i] = append(last, i), width*d, 1
		} else {
			order, reducedShape = append(order, i), append(reducedShape, d)
		}
	}
	order = append(order, last...)
	if slices.IsSorted(order) {
		return t, width, reducedShape, keepDimsShape
	}
	return transpose(t, order), width, reducedShape, keepDimsShape
}

func reduce(n *node) opFunc {
	op, keepDims := n.GetOpType(), n.int("keepdims", 1) != 0
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		axes := n.axes("axes", in, 1)
		if len(axes) == 0 && n.int("noop_with_empty_axes", 0) == 0 { // Otherwise each element is reduced alone.
			for i := range in[0].Shape() {
				axes = append(axes, i)
			}
		}
		for i := range axes {
			axes[i] = axis(axes[i], in[0].Dims())
		}
		t, width, shape, kept := moveAxesLast(in[0], axes)
		if keepDims {
			shape = kept
		}
		count, inf := size(shape), math.Inf(1)
		return dispatch(t, func(x []float32) tensor.Tensor {
			return dense(shape, fold(op, x, count, width, float32(-inf), float32(inf)))
		},
			func(x []float64) tensor.Tensor { return dense(shape, fold(op, x, count, width, -inf, inf)) },
			func(x []int64) tensor.Tensor {
				lowest, highest := integerRange(n.inputType(0))
				return dense(shape, fold(op, x, count, width, lowest, highest))
			}, nil, nil)
	})
}

func integerRange(t elementType) (least, most int64) {
	switch t {
	case onnxpb.TensorProto_INT32:
		return math.MinInt32, math.MaxInt32
	case onnxpb.TensorProto_UINT32:
		return 0, math.MaxUint32
	case onnxpb.TensorProto_INT8:
		return math.MinInt8, math.MaxInt8
	case onnxpb.TensorProto_UINT8:
		return 0, math.MaxUint8
	}
	return math.MinInt64, math.MaxInt64 // Reductions are not defined for 16 bits.
}

// fold reduces each of count rows to one value. lowest and highest are the results of ReduceMax and ReduceMin for an
// empty row.
func fold[T number](op string, x []T, count, width int, lowest, highest T) []T {
	to := make([]T, checkedSize([]int{count}))
	for i := range to {
		row := x[i*width : (i+1)*width]
		switch {
		case width == 0 && (op == "ReduceMax" || op == "ReduceLogSumExp"):
			to[i] = lowest
		case width == 0 && op == "ReduceMin":
			to[i] = highest
		case width == 0 && op == "ReduceMean": // undefined; as in onnxruntime
		default:
			to[i] = foldRow(op, row)
		}
	}
	return to
}

// foldIntegers reduces in integer arithmetic, which is exact even above 2^53.
func foldIntegers[T number](op string, x []T) T {
	var result T
	if op == "ReduceProd" {
		result = 1
	}
	for _, v := range x {
		switch op {
		case "ReduceL1":
			result += max(v, -v)
		case "ReduceSumSquare":
			result += v * v
		case "ReduceProd":
			result *= v
		default:
			result += v
		}
	}
	return result
}

func foldRow[T number](op string, x []T) T {
	var largest float64
	switch op {
	case "ReduceMax":
		return slices.Max(x)
	case "ReduceMin":
		return slices.Min(x)
	case "ReduceSum", "ReduceProd", "ReduceL1", "ReduceSumSquare":
		if isInteger[T]() {
			return foldIntegers(op, x)
		}
	case "ReduceLogSumExp":
		largest = float64(slices.Max(x))
		if math.IsInf(largest, 0) {
			return T(largest)
		}
	}
	sum, product := 0.0, 1.0
	for _, v := range x {
		switch op {
		case "ReduceL1":
			sum += math.Abs(float64(v))
		case "ReduceL2", "ReduceSumSquare":
			sum += float64(float64(v) * float64(v))
		case "ReduceProd":
			product *= float64(v)
		case "ReduceLogSumExp":
			sum += math.Exp(float64(v) - largest)
		default:
			sum += float64(v)
		}
	}
	switch op {
	case "ReduceMean":
		sum /= float64(len(x))
	case "ReduceL2":
		sum = math.Sqrt(sum)
	case "ReduceProd":
		sum = product
	case "ReduceLogSumExp":
		sum = math.Log(sum) + largest
	}
	return T(sum)
}

func argMinMax(n *node) opFunc {
	isMax, keepDims, selectLast := n.GetOpType() == "ArgMax", n.int("keepdims", 1) != 0, n.int("select_last_index", 0) != 0
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		t, width, shape, kept := moveAxesLast(in[0], []int{axis(n.int("axis", 0), in[0].Dims())})
		if keepDims {
			shape = kept
		}
		return dispatch(t, func(x []float32) tensor.Tensor { return dense(shape, argExtremes(x, width, isMax, selectLast)) },
			func(x []float64) tensor.Tensor { return dense(shape, argExtremes(x, width, isMax, selectLast)) },
			func(x []int64) tensor.Tensor { return dense(shape, argExtremes(x, width, isMax, selectLast)) }, nil, nil)
	})
}

func argExtremes[T number](x []T, width int, isMax, last bool) []int64 {
	var to []int64
	for ; len(x) > 0; x = x[width:] {
		best := 0
		for i, v := range x[:width] {
			if (isMax && v > x[best]) || (!isMax && v < x[best]) || (last && v == x[best]) {
				best = i
			}
		}
		to = append(to, int64(best))
	}
	return to
}

// softmax normalizes over one axis or, before opset 13, over all axes from that one on.
func softmax(n *node) opFunc {
	isLog := n.GetOpType() == "LogSoftmax"
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		if in[0].Size() == 0 {
			return in[0]
		}
		var axes []int
		if n.version >= 13 || n.version == 0 {
			axes = []int{axis(n.int("axis", -1), len(shape))}
		} else {
			for i := axis(n.int("axis", 1), len(shape)); i < len(shape); i++ {
				axes = append(axes, i)
			}
		}
		t, width, rest, _ := moveAxesLast(in[0], axes)
		x := values[float32](t)
		to := make([]float32, len(x))
		kernel.Softmax(to, x, len(x)/width, width)
		if isLog {
			logSoftmax(to, x, width)
		}
		if t == in[0] {
			return dense(shape, to)
		}
		// Move the axis back to its original position.
		inversePerm, dim := make([]int, 0, len(shape)), axes[0]
		for i := range shape {
			switch {
			case i < dim:
				inversePerm = append(inversePerm, i)
			case i == dim:
				inversePerm = append(inversePerm, len(shape)-1)
			default:
				inversePerm = append(inversePerm, i-1)
			}
		}
		return transpose(dense(append(rest, shape[dim]), to), inversePerm)
	})
}

func logSoftmax(to, x []float32, width int) {
	for ; len(x) > 0; x, to = x[width:], to[width:] {
		sum, largest := 0.0, float64(slices.Max(x[:width]))
		for _, v := range x[:width] {
			sum += math.Exp(float64(v) - largest)
		}
		for i, v := range x[:width] {
			to[i] = float32(float64(v) - largest - math.Log(sum))
		}
	}
}

// layerNormalization normalizes the trailing dimensions to zero mean and unit variance, then scales and shifts them.
func layerNormalization(n *node) opFunc {
	epsilon := float64(n.float("epsilon", 1e-5))
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		x, scale := values[float32](in[0]), values[float32](in[1])
		width := size(shape[axis(n.int("axis", -1), len(shape)):])
		to := make([]float32, len(x))
		for i := 0; i < len(x); i += width {
			normalize(to[i:i+width], x[i:i+width], epsilon)
		}
		if slices.ContainsFunc(in[1:], func(t tensor.Tensor) bool { return t != nil && (t.Size() != width || !tilesTo(t.Shape(), shape)) }) {
			result := elementwise(dense(shape, to), in[1], binaryKernel[float32]("Mul", false)) // with broadcasting
			if bias := optional(in, 2); bias != nil {
				result = elementwise(result, bias, binaryKernel[float32]("Add", false))
			}
			return result
		}
		for i := 0; i < len(x); i += width {
			row := to[i : i+width]
			for j := range row {
				row[j] *= scale[j]
			}
		}
		if bias := optional(in, 2); bias != nil {
			kernel.AddRow(to, len(x)/width, width, values[float32](bias))
		}
		return dense(shape, to)
	})
}

func normalize(to, x []float32, epsilon float64) {
	mean := float64(kernel.Sum(x)) / float64(len(x))
	for i, v := range x {
		to[i] = v - float32(mean)
	}
	scale := float32(1 / math.Sqrt(float64(kernel.Dot(to, to))/float64(len(x))+epsilon))
	kernel.Scale(scale, to)
}

// scaleChannels computes x·scale + offset per channel, which is the second dimension.
func scaleChannels(in tensor.Tensor, scale, offset []float32) tensor.Tensor {
	shape := in.Shape()
	if len(shape) > 1 && shape[1] != len(scale) {
		fail("the input has %d channels, but the weights expect %d", shape[1], len(scale))
	}
	x := values[float32](in)
	to, width := make([]float32, len(x)), size(shape[min(2, len(shape)):])
	for i := 0; i < len(x); i += width {
		c := i / width % len(scale)
		for j := i; j < i+width; j++ {
			to[j] = float32(x[j]*scale[c]) + offset[c]
		}
	}
	return dense(shape, to)
}

func batchNormalization(n *node) opFunc {
	if n.int("training_mode", 0) != 0 {
		fail("%w", &UnsupportedError{[]string{"BatchNormalization in training mode (call model.eval() before the export)"}})
	}
	if len(n.GetOutput()) > 1 { // Before version 14, additional outputs select the training mode.
		n.unsupported("several outputs")
	}
	epsilon := float64(n.float("epsilon", 1e-5))
	prepare := func(in []tensor.Tensor) (scale, offset []float32) {
		g := values[float32](in[1])
		b := values[float32](in[2])
		mean := values[float32](in[3])
		variance := values[float32](in[4])
		scale, offset = make([]float32, len(g)), make([]float32, len(g))
		for c := range g {
			s := float64(g[c]) / math.Sqrt(float64(variance[c])+epsilon)
			scale[c], offset[c] = float32(s), float32(float64(b[c])-float64(float64(mean[c])*s))
		}
		return scale, offset
	}
	if !slices.Contains(n.constants[1:], nil) {
		scale, offset := prepare(n.constants)
		for i := 1; i < 5; i++ {
			n.pack(i)
		}
		prepare = func([]tensor.Tensor) ([]float32, []float32) { return scale, offset }
	}
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		scale, offset := prepare(in)
		return scaleChannels(in[0], scale, offset)
	})
}

func instanceNormalization(n *node) opFunc {
	epsilon := float64(n.float("epsilon", 1e-5))
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		x, width := values[float32](in[0]), size(in[0].Shape()[2:])
		to := make([]float32, len(x))
		for i := 0; i < len(x); i += width {
			normalize(to[i:i+width], x[i:i+width], epsilon)
		}
		return scaleChannels(dense(in[0].Shape(), to), values[float32](in[1]), values[float32](in[2]))
	})
}
