package sdk

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"
	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// network writes down what a model computes as ONNX, so that Weir can answer for it without the program.
type network struct {
	graph  onnxpb.GraphProto
	values int
}

// Versions of what is written: that of the operators, and of the format that has them.
const (
	writtenOpset  = 17
	writtenFormat = 8
)

func (n *network) name() string {
	n.values++
	return fmt.Sprint("~", n.values) // no parameter is called so
}

// node adds one with a single output, and returns the name of that.
func (n *network) node(operator string, attributes []*onnxpb.AttributeProto, inputs []*Value) string {
	name := n.name()
	written := &onnxpb.NodeProto{OpType: operator, Attribute: attributes, Output: []string{name}}
	for _, input := range inputs {
		written.Input = append(written.Input, input.name)
	}
	n.graph.Node = append(n.graph.Node, written)
	return name
}

// constant adds a tensor that is the same for all records and versions.
func (n *network) constant(t tensor.Tensor) string {
	written := &onnxpb.TensorProto{Name: n.name()}
	for _, d := range t.Shape() {
		written.Dims = append(written.Dims, int64(d))
	}
	if whole, ok := t.Data().([]int64); ok {
		written.DataType, written.Int64Data = int32(onnxpb.TensorProto_INT64), whole
	} else {
		written.DataType = int32(onnxpb.TensorProto_FLOAT)
		for _, x := range numbers(t) {
			written.RawData = binary.LittleEndian.AppendUint32(written.RawData, math.Float32bits(x))
		}
	}
	n.graph.Initializer = append(n.graph.Initializer, written)
	return written.Name
}

// input adds numbers that come with the records.
func (n *network) input(name string, shape []int) {
	n.add(port(name, true, shape))
}

func (n *network) add(input *onnxpb.ValueInfoProto) {
	if slices.ContainsFunc(n.graph.Input, func(other *onnxpb.ValueInfoProto) bool { return other.GetName() == input.GetName() }) {
		panic(Mistake(fmt.Sprintf("parameter name %q conflicts with another name in the graph; rename the parameter", input.GetName())))
	}
	n.graph.Input = append(n.graph.Input, input)
}

// port describes an input or output. If it is one of records, their number is free.
func port(name string, ofRecords bool, shape []int) *onnxpb.ValueInfoProto {
	described := new(onnxpb.TensorShapeProto)
	for i, d := range shape {
		dimension := &onnxpb.TensorShapeProto_Dimension{Value: &onnxpb.TensorShapeProto_Dimension_DimValue{DimValue: int64(d)}}
		if i == 0 && ofRecords {
			dimension.Value = &onnxpb.TensorShapeProto_Dimension_DimParam{DimParam: "records"}
		}
		described.Dim = append(described.Dim, dimension)
	}
	return &onnxpb.ValueInfoProto{Name: name, Type: &onnxpb.TypeProto{Value: &onnxpb.TypeProto_TensorType{TensorType: &onnxpb.TypeProto_Tensor{
		ElemType: int32(onnxpb.TensorProto_FLOAT), Shape: described,
	}}}}
}

// marshal ends the network with its output.
func (n *network) marshal(output *Value) ([]byte, error) {
	n.graph.Output = []*onnxpb.ValueInfoProto{port(output.name, true, output.tensor.Shape())}
	return proto.Marshal(&onnxpb.ModelProto{
		IrVersion: writtenFormat, ProducerName: "weir", Graph: &n.graph, OpsetImport: []*onnxpb.OperatorSetIdProto{{Version: writtenOpset}},
	})
}

// begin adds the parameters. They are inputs, since they have other values in each version.
func (n *network) begin(l *layout) {
	n.graph.Name = "model"
	for _, t := range l.tensors {
		n.add(port(t.Name, false, t.Shape))
	}
}
