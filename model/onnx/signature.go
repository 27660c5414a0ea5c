package onnx

import (
	"errors"
	"fmt"
	"strconv"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnxpb"
)

// ErrValue marks errors caused by a request's values rather than by the model.
var ErrValue = errors.New("invalid input value")

func attributeOf(name string, value int) *onnxpb.NodeProto {
	return &onnxpb.NodeProto{OpType: "Gather", Attribute: []*onnxpb.AttributeProto{{Name: name, I: int64(value)}}}
}

// port is an input or output of a graph.
type port struct {
	name     string
	datatype string
	// shape has -1 for dynamic dimensions, and is nil if the file declares none.
	shape []int64
}

// datatypeOf returns the Open Inference Protocol name of an ONNX type, or "" if it is unsupported.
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

// portsOf describes graph inputs or outputs. It skips weights, which old files also list as inputs.
func portsOf(infos []*onnxpb.ValueInfoProto, weights map[string]bool) ([]port, error) {
	var ports []port
	for _, info := range infos {
		if weights[info.GetName()] {
			continue
		}
		p := port{name: info.GetName()}
		if t := info.GetType().GetTensorType(); t != nil {
			p.datatype = datatypeOf(t.GetElemType())
			if p.datatype == "" && t.GetElemType() != 0 {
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

// recordClasses records the class names of a classifier node. The last classifier in the graph wins.
func (b *builder) recordClasses(n *node) {
	switch n.GetOpType() {
	case "ZipMap", "LinearClassifier", "TreeEnsembleClassifier":
		if names := n.labels().names(); len(names) > 0 {
			b.classes = names
		}
	}
}

// Batch returns the batch size declared in the file, or 0 if it is dynamic. Exporters often bake in the size of their
// example input.
func (m *Model) Batch() int {
	for _, input := range m.inputs {
		if len(input.shape) > 0 && input.shape[0] > 0 {
			return int(input.shape[0])
		}
	}
	return 0
}

// Signature returns the model's inputs and outputs as declared in the file.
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

// Synthesize returns a pseudorandom tensor that most models accept: floats between -1 and 1, or 0 and 1 as integers,
// booleans or strings.
func Synthesize(datatype string, shape []int, seed uint64) tensor.Tensor {
	next := func() float64 { // splitmix64
		seed += 0x9e3779b97f4a7c15
		return float64(random.SplitMix(seed)>>11) / (1 << 53)
	}
	count := size(shape)
	switch datatype {
	case "FP32":
		list := make([]float32, count)
		for i := range list {
			list[i] = float32(float64(2*next()) - 1)
		}
		return dense(shape, list)
	case "FP64":
		list := make([]float64, count)
		for i := range list {
			list[i] = float64(2*next()) - 1
		}
		return dense(shape, list)
	case "BYTES":
		list := make([]string, count)
		for i := range list {
			list[i] = strconv.Itoa(int(2 * next())) // for models that cast them to numbers
		}
		return dense(shape, list)
	case "BOOL":
		list := make([]bool, count)
		for i := range list {
			list[i] = next() < 0.5
		}
		return dense(shape, list)
	}
	list := make([]int64, count)
	for i := range list {
		list[i] = int64(2 * next())
	}
	return dense(shape, list)
}
