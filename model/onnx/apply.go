package onnx

import (
	"fmt"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// Apply evaluates a single node with the same code that runs models, so a caller that builds a graph eagerly gets the
// same results as from the exported file.
func Apply(n *onnxpb.NodeProto, inputs ...tensor.Tensor) (outputs []tensor.Tensor, err error) {
	defer recoverError(&err)
	operator := operatorNamed(n.GetDomain(), n.GetOpType())
	if operator == nil {
		return nil, fmt.Errorf("unknown operator %s", n.GetOpType())
	}
	s := &step{node: node{NodeProto: n, version: exportOpset, files: new(tensorLoader), constants: make([]tensor.Tensor, len(inputs))}}
	defer s.annotatePanic()
	return operator(&s.node)(inputs), nil
}
