package onnx

import (
	"fmt"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// Apply computes a single node, as models do that have one like it. So whoever writes a model node by node gets the numbers that it will
// have as a file.
func Apply(n *onnxpb.NodeProto, inputs ...tensor.Tensor) (outputs []tensor.Tensor, err error) {
	defer catch(&err)
	operator := operatorNamed(n.GetDomain(), n.GetOpType())
	if operator == nil {
		return nil, fmt.Errorf("unknown operator %s", n.GetOpType())
	}
	s := &step{node: node{NodeProto: n, version: writtenOpset, files: new(files), constants: make([]tensor.Tensor, len(inputs))}}
	defer s.explain()
	return operator(&s.node)(inputs), nil
}
