package onnx

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"unsafe"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnxpb"
)

// tensorLoader decodes a model's tensors and caches its external data files.
type tensorLoader struct {
	open  func(name string) ([]byte, error)
	cache map[string][]byte
}

// Files returns the names of a model's external data files.
func Files(content []byte) ([]string, error) {
	read, err := onnxpb.Parse(content)
	if err != nil {
		return nil, errNoModel
	}
	tensors := read.GetGraph().GetInitializer()
	for _, n := range read.GetGraph().GetNode() {
		for _, a := range n.GetAttribute() {
			tensors = append(tensors, a.GetT())
		}
	}
	var names []string
	for _, t := range tensors {
		for _, entry := range t.GetExternalData() {
			if entry.GetKey() == "location" && t.GetDataLocation() == onnxpb.TensorProto_EXTERNAL && !slices.Contains(names, entry.GetValue()) {
				names = append(names, entry.GetValue())
			}
		}
	}
	return names, nil
}

// tensor decodes t. Integers of all widths become int64.
func (l *tensorLoader) tensor(t *onnxpb.TensorProto) (tensor.Tensor, error) {
	content, err := l.content(t)
	if err != nil {
		return nil, fmt.Errorf("weight %q: %w", t.GetName(), err)
	}
	result, err := decode(t, content)
	if err != nil {
		return nil, fmt.Errorf("weight %q: %w", t.GetName(), err)
	}
	return result, nil
}

// content returns the raw bytes of t, inline or external, or nil if t uses the typed fields.
func (l *tensorLoader) content(t *onnxpb.TensorProto) ([]byte, error) {
	if t.GetDataLocation() != onnxpb.TensorProto_EXTERNAL {
		return t.GetRawData(), nil
	}
	name, offset, length := "", 0, -1
	for _, entry := range t.GetExternalData() {
		var err error
		switch entry.GetKey() {
		case "location":
			name = entry.GetValue()
		case "offset":
			offset, err = strconv.Atoi(entry.GetValue())
		case "length":
			length, err = strconv.Atoi(entry.GetValue())
		}
		if err != nil {
			return nil, fmt.Errorf("external data location: %w", err)
		}
	}
	content, known := l.cache[name]
	if !known {
		var err error
		if content, err = l.open(name); err != nil {
			return nil, fmt.Errorf("external data file %s: %w", name, err)
		}
		if l.cache == nil {
			l.cache = make(map[string][]byte)
		}
		l.cache[name] = content
	}
	if length < 0 {
		length = len(content) - offset
	}
	if offset < 0 || length < 0 || offset > len(content) || length > len(content)-offset {
		return nil, fmt.Errorf("external data file %s has %d bytes, but the tensor is at bytes %d to %d", name, len(content), offset, offset+length)
	}
	return content[offset : offset+length], nil
}

func decode(t *onnxpb.TensorProto, raw []byte) (tensor.Tensor, error) {
	shape, size := make([]int, len(t.GetDims())), 1
	for i, n := range t.GetDims() {
		if n < 0 || (n > 0 && size > math.MaxInt32/int(n)) {
			return nil, fmt.Errorf("invalid shape %v", t.GetDims())
		}
		shape[i] = int(n)
		size *= int(n)
	}
	var result tensor.Tensor
	count := 0
	switch t.GetDataType() {
	case int32(onnxpb.TensorProto_FLOAT):
		list := t.GetFloatData()
		if raw != nil {
			list = decodeRaw[float32](raw, 4, func(b []byte) float32 { return math.Float32frombits(binary.LittleEndian.Uint32(b)) })
		}
		count, result = len(list), denseIfSized(shape, size, list)
	case int32(onnxpb.TensorProto_DOUBLE):
		list := t.GetDoubleData()
		if raw != nil {
			list = decodeRaw[float64](raw, 8, func(b []byte) float64 { return math.Float64frombits(binary.LittleEndian.Uint64(b)) })
		}
		count, result = len(list), denseIfSized(shape, size, list)
	case int32(onnxpb.TensorProto_STRING):
		list := make([]string, len(t.GetStringData()))
		for i, text := range t.GetStringData() {
			list[i] = string(text)
		}
		count, result = len(list), denseIfSized(shape, size, list)
	case int32(onnxpb.TensorProto_BOOL):
		list := make([]bool, max(len(raw), len(t.GetInt32Data())))
		for i := range list {
			list[i] = (raw != nil && raw[i] != 0) || (raw == nil && t.GetInt32Data()[i] != 0)
		}
		count, result = len(list), denseIfSized(shape, size, list)
	default:
		list, err := decodeIntegers(t, raw)
		if err != nil {
			return nil, err
		}
		count, result = len(list), denseIfSized(shape, size, list)
	}
	if count != size {
		return nil, fmt.Errorf("it has %d values, but its shape %v needs %d", count, shape, size)
	}
	return result, nil
}

// denseIfSized returns a tensor, or nil if the length of list does not match size.
func denseIfSized[T element](shape []int, size int, list []T) tensor.Tensor {
	if len(list) != size {
		return nil
	}
	return dense(shape, list)
}

// decodeRaw decodes fixed-width values. It aliases raw if alignment and byte order allow.
func decodeRaw[T float32 | float64 | int64](raw []byte, width int, read func([]byte) T) []T {
	count := len(raw) / width
	if len(raw)%width != 0 {
		return nil
	}
	if count > 0 && littleEndian && uintptr(unsafe.Pointer(&raw[0]))%uintptr(width) == 0 {
		return unsafe.Slice((*T)(unsafe.Pointer(&raw[0])), count)
	}
	list := make([]T, count)
	for i := range list {
		list[i] = read(raw[i*width:])
	}
	return list
}

var littleEndian = binary.NativeEndian.Uint16([]byte{1, 0}) == 1

func decodeIntegers(t *onnxpb.TensorProto, raw []byte) ([]int64, error) {
	kind := onnxpb.TensorProto_DataType(t.GetDataType())
	if kind == onnxpb.TensorProto_INT64 {
		if raw != nil {
			return decodeRaw[int64](raw, 8, func(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b)) }), nil
		}
		return t.GetInt64Data(), nil
	}
	var width int
	var read func([]byte) int64
	switch kind {
	case onnxpb.TensorProto_INT32:
		width, read = 4, func(b []byte) int64 { return int64(int32(binary.LittleEndian.Uint32(b))) }
	case onnxpb.TensorProto_UINT32:
		width, read = 4, func(b []byte) int64 { return int64(binary.LittleEndian.Uint32(b)) }
	case onnxpb.TensorProto_INT16:
		width, read = 2, func(b []byte) int64 { return int64(int16(binary.LittleEndian.Uint16(b))) }
	case onnxpb.TensorProto_UINT16:
		width, read = 2, func(b []byte) int64 { return int64(binary.LittleEndian.Uint16(b)) }
	case onnxpb.TensorProto_INT8:
		width, read = 1, func(b []byte) int64 { return int64(int8(b[0])) }
	case onnxpb.TensorProto_UINT8:
		width, read = 1, func(b []byte) int64 { return int64(b[0]) }
	default:
		return nil, &UnsupportedError{[]string{"values of the type " + kind.String()}}
	}
	var list []int64
	if raw == nil {
		for _, x := range t.GetInt32Data() {
			list = append(list, int64(x))
		}
		for _, x := range t.GetUint64Data() { // UINT32 values are stored here.
			list = append(list, int64(x))
		}
		return list, nil
	}
	for ; len(raw) >= width; raw = raw[width:] {
		list = append(list, read(raw))
	}
	return list, nil
}
