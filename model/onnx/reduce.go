package onnx

import (
	"math"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnxpb"
)

// Reduction operators.

// reduction describes how some axes are reduced.
type reduction struct {
	// order moves the reduced axes behind the numKept others, so that each run of width elements gives one result.
	order          []int
	numKept, width int
	shape          []int // of the result
}

func (n *node) reductionOver(axes, shape []int) reduction {
	axes = mapSlice(axes, func(a int) int { return axis(a, len(shape)) })
	r := reduction{width: 1}
	var last []int
	for i, d := range shape {
		switch {
		case !slices.Contains(axes, i):
			r.order, r.shape = append(r.order, i), append(r.shape, d)
			continue
		case n.int("keepdims", 1) != 0:
			r.shape = append(r.shape, 1)
		}
		last, r.width = append(last, i), r.width*d
	}
	r.numKept, r.order = len(r.order), append(r.order, last...)
	return r
}

// reduction returns the reduction of a Reduce operator whose first input has the given shape.
func (n *node) reduction(shape []int, in []tensor.Tensor) reduction {
	axes := n.axes("axes", in, 1)
	if len(axes) == 0 && n.int("noop_with_empty_axes", 0) == 0 { // Otherwise each element is reduced alone.
		axes = identityOrder(len(shape))
	}
	return n.reductionOver(axes, shape)
}

// arrange returns t with the reduced axes last.
func (r reduction) arrange(t tensor.Tensor) tensor.Tensor {
	if slices.IsSorted(r.order) {
		return t
	}
	return transpose(t, r.order)
}

func reduce(n *node) opFunc {
	op := n.GetOpType()
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		r := n.reduction(in[0].Shape(), in)
		t, width, shape := r.arrange(in[0]), r.width, r.shape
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
	isMax, selectLast := n.GetOpType() == "ArgMax", n.int("select_last_index", 0) != 0
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		r := n.reductionOver([]int{n.int("axis", 0)}, in[0].Shape())
		t, width, shape := r.arrange(in[0]), r.width, r.shape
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
