package onnx

import (
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/internal/model/onnxpb"
)

// ForProbe returns a variant of a model that accepts synthetic inputs: its one-hot encoders ignore unknown categories
// instead of rejecting them. Types and shapes stay the same. It returns nil if the model needs no change.
func ForProbe(content []byte) ([]byte, error) {
	read, err := onnxpb.Parse(content)
	if err != nil {
		return nil, errNoModel
	}
	if len(read.GetGraph().GetNode()) == 0 {
		return nil, errNoModel
	}
	if !relax(read.GetGraph()) {
		return nil, nil
	}
	return proto.Marshal(read)
}

func relax(g *onnxpb.GraphProto) (changed bool) {
	for _, n := range g.GetNode() {
		for _, a := range n.GetAttribute() {
			if n.GetOpType() == "OneHotEncoder" && a.GetName() == "zeros" && a.GetI() == 0 {
				a.I, changed = 1, true
			}
			changed = relax(a.GetG()) || changed
		}
	}
	return changed
}
