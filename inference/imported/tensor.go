package imported

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
)

// elementSize returns the size of an element in bytes, or 0 for strings, which are length-prefixed.
func elementSize(datatype string) int {
	switch datatype {
	case "BOOL", "INT8", "UINT8":
		return 1
	case "INT16", "UINT16", "FP16", "BF16":
		return 2
	case "INT32", "UINT32", "FP32":
		return 4
	case "INT64", "UINT64", "FP64":
		return 8
	}
	return 0
}

// toDense converts a protocol tensor to the representation of package onnx.
func toDense(t protocol.Tensor) (tensor.Tensor, error) {
	shape, count := make([]int, len(t.Shape)), 1
	for i, n := range t.Shape {
		shape[i] = int(n)
		count *= int(n)
	}
	data, width := t.Data, elementSize(t.Datatype)
	if (width > 0 && len(data) != count*width) || count == 0 {
		return nil, fmt.Errorf("tensor size mismatch: %d bytes do not match shape %v and data type %s", len(data), t.Shape, t.Datatype)
	}
	little := binary.LittleEndian
	switch t.Datatype {
	case "FP32":
		list := make([]float32, count)
		copy(raw.Bytes(list), data)
		return tensor.New(tensor.WithShape(shape...), tensor.WithBacking(list)), nil
	case "FP64":
		return buildTensor(shape, count, func(i int) float64 { return math.Float64frombits(little.Uint64(data[8*i:])) }), nil
	case "BOOL":
		return buildTensor(shape, count, func(i int) bool { return data[i] != 0 }), nil
	case "INT64", "UINT64":
		return buildTensor(shape, count, func(i int) int64 { return int64(little.Uint64(data[8*i:])) }), nil
	case "INT32":
		return buildTensor(shape, count, func(i int) int64 { return int64(int32(little.Uint32(data[4*i:]))) }), nil
	case "UINT32":
		return buildTensor(shape, count, func(i int) int64 { return int64(little.Uint32(data[4*i:])) }), nil
	case "INT16":
		return buildTensor(shape, count, func(i int) int64 { return int64(int16(little.Uint16(data[2*i:]))) }), nil
	case "UINT16":
		return buildTensor(shape, count, func(i int) int64 { return int64(little.Uint16(data[2*i:])) }), nil
	case "INT8":
		return buildTensor(shape, count, func(i int) int64 { return int64(int8(data[i])) }), nil
	case "UINT8":
		return buildTensor(shape, count, func(i int) int64 { return int64(data[i]) }), nil
	case "BYTES":
		strs := make([]string, count)
		for i := range strs {
			end, err := stringEnd(data)
			if err != nil {
				return nil, err
			}
			strs[i], data = string(data[4:end]), data[end:]
		}
		return tensor.New(tensor.WithShape(shape...), tensor.WithBacking(strs)), nil
	}
	return nil, fmt.Errorf("unsupported input datatype %s", t.Datatype)
}

// stringEnd returns the end offset of the length-prefixed string at the start of data.
func stringEnd(data []byte) (int, error) {
	if len(data) < 4 || uint64(binary.LittleEndian.Uint32(data)) > uint64(len(data)-4) {
		return 0, fmt.Errorf("corrupt BYTES tensor: a string is shorter than its declared length")
	}
	return 4 + int(binary.LittleEndian.Uint32(data)), nil
}

func buildTensor[T any](shape []int, count int, value func(i int) T) tensor.Tensor {
	list := make([]T, count)
	for i := range list {
		list[i] = value(i)
	}
	return tensor.New(tensor.WithShape(shape...), tensor.WithBacking(list))
}

// fromDense converts a tensor of package onnx to a protocol tensor. An empty datatype is inferred from t.
func fromDense(t tensor.Tensor, datatype string) (protocol.Tensor, error) {
	if datatype == "" {
		names := map[tensor.Dtype]string{tensor.Float32: "FP32", tensor.Float64: "FP64", tensor.Int64: "INT64", tensor.Bool: "BOOL", tensor.String: "BYTES"}
		datatype = names[t.Dtype()]
	}
	result := protocol.Tensor{Datatype: datatype}
	for _, n := range t.Shape() {
		result.Shape = append(result.Shape, int64(n))
	}
	if t.Size() == 0 {
		return result, nil // t.Data() panics on an empty tensor.
	}
	little := binary.LittleEndian
	switch list := t.Data().(type) {
	case []float32:
		for _, x := range list {
			result.Data = little.AppendUint32(result.Data, math.Float32bits(x))
		}
	case []float64:
		for _, x := range list {
			result.Data = little.AppendUint64(result.Data, math.Float64bits(x))
		}
	case []bool:
		for _, x := range list {
			result.Data = append(result.Data, 0)
			if x {
				result.Data[len(result.Data)-1] = 1
			}
		}
	case []int64:
		width := elementSize(datatype)
		for _, x := range list {
			var buf [8]byte
			little.PutUint64(buf[:], uint64(x))
			result.Data = append(result.Data, buf[:width]...) // Little-endian, so this truncates to the low bytes.
		}
	case []string:
		for _, x := range list {
			result.Data = append(little.AppendUint32(result.Data, uint32(len(x))), x...)
		}
	default:
		return result, fmt.Errorf("unsupported output datatype %v", t.Dtype())
	}
	return result, nil
}

// Tabular models have one input of shape [records, 1] per column. Clients see scalar columns instead, as with native
// models.

// squeezeColumns returns a copy of s in which inputs of shape [1] are scalars.
func squeezeColumns(s *model.Signature) *model.Signature {
	result := *s
	result.Inputs = slices.Clone(s.Inputs)
	for i := range result.Inputs {
		if p := &result.Inputs[i]; isColumn(p) {
			p.Shape, p.Kind = nil, model.KindNumber
			if p.Datatype == model.DatatypeText {
				p.Kind = model.KindCategory
			}
		}
	}
	return &result
}

func isColumn(p *model.Port) bool { return len(p.Shape) == 1 && p.Shape[0] == 1 }

// unsqueezeColumns restores the trailing dimension that squeezeColumns hid from clients.
func unsqueezeColumns(inputs []protocol.Tensor, declared *model.Signature) []protocol.Tensor {
	result := slices.Clone(inputs)
	for i := range result {
		if isColumn(&declared.Inputs[i]) && len(result[i].Shape) == 1 {
			result[i].Shape = append(slices.Clone(result[i].Shape), 1)
		}
	}
	return result
}
