package sdk

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"
	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnxpb"
)

// network records a model's operations as an ONNX graph, so that Weir can serve the model without the program.
type network struct {
	graph  onnxpb.GraphProto
	values int
}

// The ONNX opset and IR versions of the exported graph.
const (
	opsetVersion = 17
	irVersion    = 8
)

func (n *network) name() string {
	n.values++
	return fmt.Sprint("~", n.values) // The prefix avoids conflicts with parameter names.
}

// node adds a node with one output and returns the output's name.
func (n *network) node(operator string, attributes []*onnxpb.AttributeProto, inputs []*Value) string {
	name := n.name()
	nodeProto := &onnxpb.NodeProto{OpType: operator, Attribute: attributes, Output: []string{name}}
	for _, input := range inputs {
		nodeProto.Input = append(nodeProto.Input, input.name)
	}
	n.graph.Node = append(n.graph.Node, nodeProto)
	return name
}

// constant adds an initializer and returns its name.
func (n *network) constant(t tensor.Tensor) string {
	tensorProto := &onnxpb.TensorProto{Name: n.name()}
	for _, d := range t.Shape() {
		tensorProto.Dims = append(tensorProto.Dims, int64(d))
	}
	if ints, ok := t.Data().([]int64); ok {
		tensorProto.DataType = int32(onnxpb.TensorProto_INT64)
		tensorProto.Int64Data = ints
	} else {
		tensorProto.DataType = int32(onnxpb.TensorProto_FLOAT)
		for _, x := range floats(t) {
			tensorProto.RawData = binary.LittleEndian.AppendUint32(tensorProto.RawData, math.Float32bits(x))
		}
	}
	n.graph.Initializer = append(n.graph.Initializer, tensorProto)
	return tensorProto.Name
}

// input adds a per-record graph input.
func (n *network) input(name string, shape []int) {
	n.add(valueInfo(name, true, shape))
}

func (n *network) add(input *onnxpb.ValueInfoProto) {
	if slices.ContainsFunc(n.graph.Input, func(other *onnxpb.ValueInfoProto) bool { return other.GetName() == input.GetName() }) {
		panic(Mistake(fmt.Sprintf("parameter name %q conflicts with another name in the graph; rename the parameter", input.GetName())))
	}
	n.graph.Input = append(n.graph.Input, input)
}

// valueInfo describes a graph input or output. If batched is set, the first dimension is dynamic.
func valueInfo(name string, batched bool, shape []int) *onnxpb.ValueInfoProto {
	shapeProto := new(onnxpb.TensorShapeProto)
	for i, d := range shape {
		dimension := &onnxpb.TensorShapeProto_Dimension{Value: &onnxpb.TensorShapeProto_Dimension_DimValue{DimValue: int64(d)}}
		if i == 0 && batched {
			dimension.Value = &onnxpb.TensorShapeProto_Dimension_DimParam{DimParam: "records"}
		}
		shapeProto.Dim = append(shapeProto.Dim, dimension)
	}
	return &onnxpb.ValueInfoProto{Name: name, Type: &onnxpb.TypeProto{Value: &onnxpb.TypeProto_TensorType{TensorType: &onnxpb.TypeProto_Tensor{
		ElemType: int32(onnxpb.TensorProto_FLOAT), Shape: shapeProto,
	}}}}
}

// marshal sets the graph's output and returns the encoded model.
func (n *network) marshal(output *Value) ([]byte, error) {
	n.graph.Output = []*onnxpb.ValueInfoProto{valueInfo(output.name, true, output.tensor.Shape())}
	return proto.Marshal(&onnxpb.ModelProto{
		IrVersion: irVersion, ProducerName: "weir", Graph: &n.graph, OpsetImport: []*onnxpb.OperatorSetIdProto{{Version: opsetVersion}},
	})
}

// addParameters adds the parameters as graph inputs, so that one graph serves all model versions.
func (n *network) addParameters(l *layout) {
	n.graph.Name = "model"
	for _, t := range l.tensors {
		n.add(valueInfo(t.Name, false, t.Shape))
	}
}
