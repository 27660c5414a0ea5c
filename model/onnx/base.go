package onnx

import (
	"fmt"
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnxpb"
	"github.com/weir-ml/weir/model/safetensors"
)

// baseTypes maps the element types of a model's base to those of ONNX.
var baseTypes = map[safetensors.DType]onnxpb.TensorProto_DataType{
	"BOOL": onnxpb.TensorProto_BOOL, "U8": onnxpb.TensorProto_UINT8, "I8": onnxpb.TensorProto_INT8, "I16": onnxpb.TensorProto_INT16,
	"I32": onnxpb.TensorProto_INT32, "I64": onnxpb.TensorProto_INT64, "F16": onnxpb.TensorProto_FLOAT16,
	"BF16": onnxpb.TensorProto_BFLOAT16, "F32": onnxpb.TensorProto_FLOAT, "F64": onnxpb.TensorProto_DOUBLE,
}

// bindBase turns the graph inputs that name frozen tensors into initializers, which alias base, the content of
// model.BaseFile. It does nothing if base is empty.
func bindBase(graph *onnxpb.GraphProto, base []byte) error {
	if len(base) == 0 || graph == nil {
		return nil
	}
	tensors, _, err := safetensors.Decode(base)
	if err != nil {
		return fmt.Errorf("%s: %w", model.BaseFile, err)
	}
	unbound := make(map[string]bool, len(graph.Input))
	for _, input := range graph.Input {
		unbound[input.GetName()] = true
	}
	for _, t := range tensors {
		if !unbound[t.Name] {
			continue
		}
		dataType, known := baseTypes[t.DType]
		if !known {
			return &UnsupportedError{[]string{"values of the type " + string(t.DType)}}
		}
		initializer := &onnxpb.TensorProto{Name: t.Name, DataType: int32(dataType), Dims: convert[int64](t.Shape), RawData: t.Data}
		graph.Initializer = append(graph.Initializer, initializer)
		delete(unbound, t.Name)
	}
	graph.Input = slices.DeleteFunc(graph.Input, func(input *onnxpb.ValueInfoProto) bool { return !unbound[input.GetName()] })
	return nil
}
