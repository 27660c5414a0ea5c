// Package onnxpb contains the protobuf messages of the ONNX file format.
package onnxpb

import "google.golang.org/protobuf/proto"

//go:generate go tool -modfile=../../../tools/go.mod buf generate

// Parse decodes an ONNX model file.
func Parse(content []byte) (*ModelProto, error) {
	model := new(ModelProto)
	if err := proto.Unmarshal(content, model); err != nil {
		return nil, err
	}
	return model, nil
}
