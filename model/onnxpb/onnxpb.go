// Package onnxpb contains the protobuf messages of the ONNX file format.
package onnxpb

import "google.golang.org/protobuf/proto"

// 'make generate' writes the messages, with the buf.gen.yaml of this directory.

// Parse decodes an ONNX model file.
func Parse(content []byte) (*ModelProto, error) {
	model := new(ModelProto)
	if err := proto.Unmarshal(content, model); err != nil {
		return nil, err
	}
	return model, nil
}
