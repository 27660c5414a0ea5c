package onnx

import (
	"math"
	"strconv"
	"strings"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnxpb"
)

func opNamed(name string) *onnxpb.NodeProto { return &onnxpb.NodeProto{OpType: name} }

// dtypeOf returns the run-time type for an ONNX type. Integers of all widths are represented as int64.
func dtypeOf(kind int32) (tensor.Dtype, bool) {
	switch onnxpb.TensorProto_DataType(kind) {
	case onnxpb.TensorProto_FLOAT:
		return tensor.Float32, true
	case onnxpb.TensorProto_DOUBLE:
		return tensor.Float64, true
	case onnxpb.TensorProto_STRING:
		return tensor.String, true
	case onnxpb.TensorProto_BOOL:
		return tensor.Bool, true
	case onnxpb.TensorProto_INT64, onnxpb.TensorProto_INT32, onnxpb.TensorProto_INT16, onnxpb.TensorProto_INT8,
		onnxpb.TensorProto_UINT32, onnxpb.TensorProto_UINT16, onnxpb.TensorProto_UINT8:
		return tensor.Int64, true
	}
	return tensor.Dtype{}, false
}

func castTo(n *node) opFunc {
	kind := int32(n.int("to", 0))
	to, known := dtypeOf(kind)
	if !known {
		fail("%w", &UnsupportedError{[]string{"values of the type " + onnxpb.TensorProto_DataType(kind).String()}})
	}
	convert := n.converter(n.inputType(0), elementType(kind))
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor { return convert(in[0], to) })
}

func castLike(n *node) opFunc {
	convert := n.converter(n.inputType(0), n.inputType(1))
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor { return convert(in[0], in[1].Dtype()) })
}

// converter returns the cast between two declared types.
func (n *node) converter(from, to elementType) func(tensor.Tensor, tensor.Dtype) tensor.Tensor {
	if (to == typeString && floatTypes.has(from)) || (from == typeString && to == typeBool) {
		n.unsupported("%v input and %v output", from, to)
	}
	if !floatTypes.has(from) || !integerTypes.has(to) || to == typeInt64 || to == onnxpb.TensorProto_UINT32 {
		return cast
	}
	// The standard leaves values out of range undefined. onnxruntime on x86-64 converts through int32.
	return func(t tensor.Tensor, dtype tensor.Dtype) tensor.Tensor {
		return dense(t.Shape(), mapSlice(values[int64](cast(t, dtype)), func(x int64) int64 {
			if x != int64(int32(x)) {
				return math.MinInt32
			}
			return x
		}))
	}
}

// wrapOverflow makes an operator's result wrap around if its declared type is an integer narrower than 64 bits.
func (n *node) wrapOverflow(operator opFunc) opFunc {
	switch n.GetOpType() {
	case "Cast", "CastLike", "Add", "Sub", "Mul", "Div", "Sum", "Pow", "Neg", "Abs", "PRelu", "MatMul", "Einsum", "CumSum",
		"ReduceSum", "ReduceProd", "ReduceL1", "ReduceSumSquare":
	default:
		return operator // The results stay within the range of the inputs.
	}
	var wrap func(int64) int64
	switch t, _ := n.outputType(0); t {
	case onnxpb.TensorProto_INT32:
		wrap = wrapTo[int32]
	case onnxpb.TensorProto_INT16:
		wrap = wrapTo[int16]
	case onnxpb.TensorProto_INT8:
		wrap = wrapTo[int8]
	case onnxpb.TensorProto_UINT32:
		wrap = wrapTo[uint32]
	case onnxpb.TensorProto_UINT16:
		wrap = wrapTo[uint16]
	case onnxpb.TensorProto_UINT8:
		wrap = wrapTo[uint8]
	default:
		return operator
	}
	return singleOutput(func(in []tensor.Tensor) tensor.Tensor {
		result := operator(in)[0]
		return dense(result.Shape(), mapSlice(values[int64](result), wrap))
	})
}

func wrapTo[T int32 | int16 | int8 | uint32 | uint16 | uint8](x int64) int64 { return int64(T(x)) }

// truncate rounds toward zero. NaN and values out of range become the smallest int64 on every CPU, as on x86-64.
func truncate[T float32 | float64](x T) int64 {
	if !(x >= -(1<<63) && x < 1<<63) {
		return math.MinInt64
	}
	return int64(x)
}

func cast(t tensor.Tensor, to tensor.Dtype) tensor.Tensor {
	if t.Dtype() == to {
		return t
	}
	shape := t.Shape()
	if t.Dtype() == tensor.String && to == tensor.Int64 {
		return dense(shape, mapSlice(values[string](t), parseInteger))
	}
	if t.Dtype() == tensor.String {
		t = dense(shape, mapSlice(values[string](t), parseFloat))
	}
	if t.Dtype() == tensor.Bool {
		t = dense(shape, boolsToInts(values[bool](t)))
	}
	switch to {
	case tensor.Float32:
		return dense(shape, dispatch(t, keep[float32], convert[float32, float64], convert[float32, int64], nil, nil))
	case tensor.Float64:
		return dense(shape, dispatch(t, convert[float64, float32], keep[float64], convert[float64, int64], nil, nil))
	case tensor.Int64:
		return dense(shape, dispatch(t, truncateAll[float32], truncateAll[float64], keep[int64], nil, nil))
	case tensor.Bool:
		return dense(shape, dispatch(t, toBools[float32], toBools[float64], toBools[int64], nil, nil))
	}
	return dense(shape, dispatch(t, nil, nil, formatAll, nil, nil))
}

func keep[T element](x []T) []T { return x }

func truncateAll[T float32 | float64](x []T) []int64 { return mapSlice(x, truncate) }

func formatAll(x []int64) []string {
	return mapSlice(x, func(v int64) string { return strconv.FormatInt(v, 10) })
}

func convert[R, T number | int](x []T) []R {
	to := make([]R, len(x))
	for i, v := range x {
		to[i] = R(v)
	}
	return to
}

func toBools[T number](x []T) []bool {
	to := make([]bool, len(x))
	for i, v := range x {
		to[i] = v != 0
	}
	return to
}

func boolsToInts(x []bool) []int64 {
	to := make([]int64, len(x))
	for i, v := range x {
		if v {
			to[i] = 1
		}
	}
	return to
}

func parseFloat(text string) float64 {
	x, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil {
		fail("%w: %q is not a number", ErrValue, text)
	}
	return x
}

// parseInteger is exact for all of int64. It truncates a fraction, and rejects an exponent, which runtimes disagree on.
func parseInteger(text string) int64 {
	digits, fraction, _ := strings.Cut(strings.TrimSpace(text), ".")
	x, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || strings.Trim(fraction, "0123456789") != "" {
		fail("%w: %q is not a 64-bit integer", ErrValue, text)
	}
	return x
}
