package onnx

import (
	"math"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// Operators that make one number of many.

// rows puts the axes last, so that each row of so many elements is one result. rest has the other dimensions, and kept all of them with 1 in
// the place of the axes.
func rows(t tensor.Tensor, axes []int) (arranged tensor.Tensor, width int, rest, kept []int) {
	shape := t.Shape()
	var order, last []int
	width, kept = 1, slices.Clone([]int(shape))
	for i, d := range shape {
		if slices.Contains(axes, i) {
			last, width, kept[i] = append(last, i), width*d, 1
		} else {
			order, rest = append(order, i), append(rest, d)
		}
	}
	order = append(order, last...)
	if slices.IsSorted(order) {
		return t, width, rest, kept
	}
	return transpose(t, order), width, rest, kept
}

func reduce(n *node) apply {
	op, keep := n.GetOpType(), n.int("keepdims", 1) != 0
	return one(func(in []tensor.Tensor) tensor.Tensor {
		axes := n.axes("axes", in, 1)
		if len(axes) == 0 && n.int("noop_with_empty_axes", 0) == 0 { // Otherwise each element is reduced alone.
			for i := range in[0].Shape() {
				axes = append(axes, i)
			}
		}
		for i := range axes {
			axes[i] = axis(axes[i], in[0].Dims())
		}
		t, width, shape, kept := rows(in[0], axes)
		if keep {
			shape = kept
		}
		count, inf := size(shape), math.Inf(1)
		return as(t, func(x []float32) tensor.Tensor {
			return dense(shape, fold(op, x, count, width, float32(-inf), float32(inf)))
		},
			func(x []float64) tensor.Tensor { return dense(shape, fold(op, x, count, width, -inf, inf)) },
			func(x []int64) tensor.Tensor {
				least, most := integerRange(n.inputType(0))
				return dense(shape, fold(op, x, count, width, least, most))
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

// fold makes one number of each of count rows. least and most are the maximum and the minimum of an empty row.
func fold[T number](op string, x []T, count, width int, least, most T) []T {
	to := make([]T, room([]int{count}))
	for i := range to {
		switch row := x[i*width : (i+1)*width]; {
		case width == 0 && (op == "ReduceMax" || op == "ReduceLogSumExp"):
			to[i] = least
		case width == 0 && op == "ReduceMin":
			to[i] = most
		case width == 0 && op == "ReduceMean": // undefined; as in onnxruntime
		default:
			to[i] = foldRow(op, row)
		}
	}
	return to
}

// foldIntegers is exact above 2^53 too.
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
		if largest = float64(slices.Max(x)); math.IsInf(largest, 0) {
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

func extreme(n *node) apply {
	most, keep, last := n.GetOpType() == "ArgMax", n.int("keepdims", 1) != 0, n.int("select_last_index", 0) != 0
	return one(func(in []tensor.Tensor) tensor.Tensor {
		t, width, shape, kept := rows(in[0], []int{axis(n.int("axis", 0), in[0].Dims())})
		if keep {
			shape = kept
		}
		return as(t, func(x []float32) tensor.Tensor { return dense(shape, places(x, width, most, last)) }, func(x []float64) tensor.Tensor { return dense(shape, places(x, width, most, last)) },
			func(x []int64) tensor.Tensor { return dense(shape, places(x, width, most, last)) }, nil, nil)
	})
}

func places[T number](x []T, width int, most, last bool) []int64 {
	var to []int64
	for ; len(x) > 0; x = x[width:] {
		best := 0
		for i, v := range x[:width] {
			if most && v > x[best] || !most && v < x[best] || last && v == x[best] {
				best = i
			}
		}
		to = append(to, int64(best))
	}
	return to
}

// softmax is that of one axis. Until version 13, it was that of all axes from there on.
func softmax(n *node) apply {
	logarithm := n.GetOpType() == "LogSoftmax"
	return one(func(in []tensor.Tensor) tensor.Tensor {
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
		t, width, rest, _ := rows(in[0], axes)
		x := values[float32](t)
		to := make([]float32, len(x))
		kernel.Softmax(to, x, len(x)/width, width)
		if logarithm {
			logSoftmax(to, x, width)
		}
		if t == in[0] {
			return dense(shape, to)
		}
		// Back to the place where the axis was.
		back, at := make([]int, 0, len(shape)), axes[0]
		for i := range shape {
			switch {
			case i < at:
				back = append(back, i)
			case i == at:
				back = append(back, len(shape)-1)
			default:
				back = append(back, i-1)
			}
		}
		return transpose(dense(append(rest, shape[at]), to), back)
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

// layerNormalization makes the mean of each record 0 and its deviation 1.
func layerNormalization(n *node) apply {
	epsilon := float64(n.float("epsilon", 1e-5))
	return one(func(in []tensor.Tensor) tensor.Tensor {
		shape := in[0].Shape()
		x, scale := values[float32](in[0]), values[float32](in[1])
		width := size(shape[axis(n.int("axis", -1), len(shape)):])
		to := make([]float32, len(x))
		for i := 0; i < len(x); i += width {
			normalize(to[i:i+width], x[i:i+width], epsilon)
		}
		if slices.ContainsFunc(in[1:], func(t tensor.Tensor) bool { return t != nil && (t.Size() != width || !repeats(t.Shape(), shape)) }) {
			result := combine(dense(shape, to), in[1], calculate[float32]("Mul", false)) // with broadcasting
			if bias := optional(in, 2); bias != nil {
				result = combine(result, bias, calculate[float32]("Add", false))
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

// channels applies x·scale + offset to each channel, which is the second dimension.
func channels(in tensor.Tensor, scale, offset []float32) tensor.Tensor {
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

func batchNormalization(n *node) apply {
	if n.int("training_mode", 0) != 0 {
		fail("%w", &UnsupportedError{[]string{"BatchNormalization in training mode (call model.eval() before the export)"}})
	}
	if len(n.GetOutput()) > 1 { // Before version 14, these select the training mode.
		n.unsupported("several outputs")
	}
	epsilon := float64(n.float("epsilon", 1e-5))
	prepare := func(in []tensor.Tensor) (scale, offset []float32) {
		g, b, mean, variance := values[float32](in[1]), values[float32](in[2]), values[float32](in[3]), values[float32](in[4])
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
	return one(func(in []tensor.Tensor) tensor.Tensor {
		scale, offset := prepare(in)
		return channels(in[0], scale, offset)
	})
}

func instanceNormalization(n *node) apply {
	epsilon := float64(n.float("epsilon", 1e-5))
	return one(func(in []tensor.Tensor) tensor.Tensor {
		x, width := values[float32](in[0]), size(in[0].Shape()[2:])
		to := make([]float32, len(x))
		for i := 0; i < len(x); i += width {
			normalize(to[i:i+width], x[i:i+width], epsilon)
		}
		return channels(dense(in[0].Shape(), to), values[float32](in[1]), values[float32](in[2]))
	})
}
