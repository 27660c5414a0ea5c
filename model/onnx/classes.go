package onnx

import (
	"slices"

	"github.com/weir-ml/weir/model/onnxpb"
)

// Classes returns the class names in a model file that Open may not support, in the order in which onnxruntime returns
// their probabilities. It returns nil if the file names none.
func Classes(content []byte) (classes []string) {
	read, err := onnxpb.Parse(content)
	if err != nil {
		return nil
	}
	for _, proto := range read.GetGraph().GetNode() {
		l := (&node{NodeProto: proto}).labels()
		if proto.GetOpType() == "ZipMap" { // onnxruntime returns an ordered map.
			slices.Sort(l.strs)
			slices.Sort(l.ints)
		}
		if l.size() > 0 {
			classes = l.names()
		}
	}
	return classes
}
