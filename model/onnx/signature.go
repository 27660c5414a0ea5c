package onnx

import (
	"errors"
	"fmt"
	"strconv"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
	"github.com/weir-ml/weir/model"
)

// ErrValue marks what is wrong with a value of a request, not with the model.
var ErrValue = errors.New("invalid input value")

func attributeOf(name string, value int) *onnxpb.NodeProto {
	return &onnxpb.NodeProto{OpType: "Gather", Attribute: []*onnxpb.AttributeProto{{Name: name, I: int64(value)}}}
}

// port is an input or output of a graph.
type port struct {
	name     string
	datatype string
	// shape has -1 for what is free; none if the file does not tell.
	shape []int64
}

// datatypes are the names that the Open Inference Protocol has for the types.
func datatypeOf(kind int32) string {
	switch onnxpb.TensorProto_DataType(kind) {
	case onnxpb.TensorProto_FLOAT:
		return "FP32"
	case onnxpb.TensorProto_DOUBLE:
		return "FP64"
	case onnxpb.TensorProto_STRING:
		return "BYTES"
	case onnxpb.TensorProto_BOOL, onnxpb.TensorProto_INT64, onnxpb.TensorProto_INT32, onnxpb.TensorProto_INT16, onnxpb.TensorProto_INT8,
		onnxpb.TensorProto_UINT32, onnxpb.TensorProto_UINT16, onnxpb.TensorProto_UINT8:
		return onnxpb.TensorProto_DataType(kind).String()
	}
	return ""
}

// portsOf describes inputs or outputs. Old files list weights among the inputs, too.
func portsOf(infos []*onnxpb.ValueInfoProto, weights map[string]bool) ([]port, error) {
	var ports []port
	for _, info := range infos {
		if weights[info.GetName()] {
			continue
		}
		p := port{name: info.GetName()}
		if t := info.GetType().GetTensorType(); t != nil {
			if p.datatype = datatypeOf(t.GetElemType()); p.datatype == "" && t.GetElemType() != 0 {
				return nil, &UnsupportedError{[]string{"values of the type " + onnxpb.TensorProto_DataType(t.GetElemType()).String()}}
			}
			for _, d := range t.GetShape().GetDim() {
				if d.GetDimValue() > 0 {
					p.shape = append(p.shape, d.GetDimValue())
				} else {
					p.shape = append(p.shape, -1)
				}
			}
		}
		ports = append(ports, p)
	}
	return ports, nil
}

// learnClasses remembers the names that the last classifier of the graph has for its outputs.
func (b *builder) learnClasses(n *node) {
	switch n.GetOpType() {
	case "ZipMap", "LinearClassifier", "TreeEnsembleClassifier":
		if names := n.labels().names(); len(names) > 0 {
			b.classes = names
		}
	}
}

// Batch is how many records a model takes at once: any number if it is 0. Exporters write the number of their example into the graph.
func (m *Model) Batch() int {
	for _, input := range m.inputs {
		if len(input.shape) > 0 && input.shape[0] > 0 {
			return int(input.shape[0])
		}
	}
	return 0
}

// Signature says what a model takes and answers, as far as its file tells.
func (m *Model) Signature() (*model.Signature, error) {
	s := &model.Signature{Classes: m.classes}
	for _, input := range m.inputs {
		if len(input.shape) == 0 || input.datatype == "" {
			return nil, fmt.Errorf("input %q has no batch dimension", input.name)
		}
		s.Inputs = append(s.Inputs, model.Port{Name: input.name, Datatype: input.datatype, Shape: input.shape[1:]})
	}
	for _, output := range m.outputs {
		port := model.Port{Name: output.name, Datatype: output.datatype}
		if len(output.shape) > 0 {
			port.Shape = output.shape[1:]
		}
		s.Outputs = append(s.Outputs, port)
	}
	return s, nil
}

// MakeUp returns a tensor of values that most models can take: small numbers, places 0 and 1 of tables, short texts.
func MakeUp(datatype string, shape []int, seed uint64) tensor.Tensor {
	draw := func() float64 { // splitmix64
		seed += 0x9e3779b97f4a7c15
		z := (seed ^ seed>>30) * 0xbf58476d1ce4e5b9
		z = (z ^ z>>27) * 0x94d049bb133111eb
		return float64((z^z>>31)>>11) / (1 << 53)
	}
	count := size(shape)
	switch datatype {
	case "FP32":
		list := make([]float32, count)
		for i := range list {
			list[i] = float32(float64(2*draw()) - 1)
		}
		return dense(shape, list)
	case "FP64":
		list := make([]float64, count)
		for i := range list {
			list[i] = float64(2*draw()) - 1
		}
		return dense(shape, list)
	case "BYTES":
		list := make([]string, count)
		for i := range list {
			list[i] = strconv.Itoa(int(2 * draw())) // for models that cast them to numbers
		}
		return dense(shape, list)
	case "BOOL":
		list := make([]bool, count)
		for i := range list {
			list[i] = draw() < 0.5
		}
		return dense(shape, list)
	}
	list := make([]int64, count)
	for i := range list {
		list[i] = int64(2 * draw())
	}
	return dense(shape, list)
}
