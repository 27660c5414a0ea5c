package runtime

import (
	"context"
	"fmt"
	"net/http"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/serve/protocol"
	"gorgonia.org/tensor"
)

// native runs an ONNX model in this process.
type native struct {
	graph     *onnx.Model
	own       *model.Signature // as the file has it
	signature *model.Signature
}

// openNative reads a model whose files read returns.
func openNative(read func(name string) ([]byte, error)) (*native, error) {
	content, err := read(foreign.ONNXFile)
	if err != nil {
		return nil, err
	}
	graph, err := onnx.Open(content, read)
	if err != nil {
		return nil, err
	}
	own, err := graph.Signature()
	if err != nil {
		return nil, err
	}
	return &native{graph: graph, own: own, signature: own}, nil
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
	for i, t := range widened(inputs, n.own) {
		var err error
		if all[i], err = toDense(t); err != nil {
			return nil, refuse(n.signature, i, err)
		}
	}
	results, err := n.graph.Run(all)
	if err != nil { // It has answered before it was registered, so this comes from the values, or from a size that the caller chose.
		return nil, protocol.Refuse(http.StatusBadRequest, "prediction failed: %v", err)
	}
	outputs := make([]protocol.Tensor, len(results))
	for i, t := range results {
		if outputs[i], err = fromDense(t, n.signature.Outputs[i].Datatype); err != nil {
			return nil, fmt.Errorf("output %s: %w", n.signature.Outputs[i].Name, err)
		}
	}
	return outputs, nil
}

func refuse(s *model.Signature, input int, err error) error {
	return protocol.Refuse(http.StatusBadRequest, "input %q: %v", s.Inputs[input].Name, err)
}
