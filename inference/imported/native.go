package imported

import (
	"context"
	"fmt"
	"net/http"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
	"gorgonia.org/tensor"
)

// native runs an ONNX model in this process.
type native struct {
	graph     *onnx.Model
	declared  *model.Signature // as declared in the model file
	signature *model.Signature
	// isByRecord is set once it is known that the records of a batch do not affect each other.
	isByRecord bool
}

// openNative loads an ONNX model, calling read for each of its files.
func openNative(read func(name string) ([]byte, error)) (*native, error) {
	content, err := read(foreign.ONNXFile)
	if err != nil {
		return nil, err
	}
	graph, err := onnx.Open(content, read)
	if err != nil {
		return nil, err
	}
	signature, err := graph.Signature()
	if err != nil {
		return nil, err
	}
	return &native{graph: graph, declared: signature, signature: signature}, nil
}

func (n *native) Signature() *model.Signature { return n.signature }

func (n *native) TakesTurns() bool { return false }

func (n *native) Bytes() int64 { return n.graph.Bytes() }

func (n *native) Close() error { return nil }

func (n *native) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	all := make([]tensor.Tensor, len(inputs))
	for i, t := range unsqueezeColumns(inputs, n.declared) {
		var err error
		if all[i], err = toDense(t); err != nil {
			return nil, protocol.Errorf(http.StatusBadRequest, "input %q: %v", n.signature.Inputs[i].Name, err)
		}
	}
	run := n.graph.Run
	if n.isByRecord {
		run = n.graph.RunRecords
	}
	results, err := run(all)
	if err != nil { // The model passed a test at registration, so blame the request's values or sizes.
		return nil, protocol.Errorf(http.StatusBadRequest, "prediction failed: %v", err)
	}
	outputs := make([]protocol.Tensor, len(results))
	for i, t := range results {
		if outputs[i], err = fromDense(t, n.signature.Outputs[i].Datatype); err != nil {
			return nil, fmt.Errorf("output %s: %w", n.signature.Outputs[i].Name, err)
		}
	}
	return outputs, nil
}
