package model

import (
	"bytes"
	"errors"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// Network computes the last layer's outputs for a model that a program defines. It is bound to one set of parameters
// and must be safe for concurrent use. Package onnx has an implementation that does not need the program.
type Network interface {
	// Outputs writes the outputs of all records to out, in record order, without randomness. It must not modify or
	// retain in.
	Outputs(in Arrays, out []float32) error
}

// SharingNetwork is a Network that computes only once what depends only on the values that all records share.
type SharingNetwork interface {
	Network
	// TakesShared declares that Outputs respects Arrays.SharesFeatures and Embedded.IsShared.
	TakesShared()
}

// Arrays is a batch in the form that programs and networks take, with all embeddings looked up.
type Arrays struct {
	Rows int
	// Features has Rows × Model.NumFeatures normalized values.
	Features []float32
	// SharesFeatures is set if all records have the features of the first.
	SharesFeatures bool
	// Raw has Rows × len(Schema.Raw) values.
	Raw []string
	// Embedded has one entry per embedding that the program declares.
	Embedded []Embedded
}

// Embedded is the output of an embedding for a batch.
type Embedded struct {
	// Values has the shape Embedding.Shape. Lists shorter than Length are padded with zeros.
	Values []float32
	// Mask has Rows × Length values: 1 for a list element and 0 for padding. It is nil for an embedding without Length.
	Mask []float32
	// IsShared is set if Values and Mask have only one record, which stands for all.
	IsShared bool
}

// ErrNoNetwork is returned when a program's model is evaluated without a Network.
var ErrNoNetwork = errors.New("the model has no ONNX graph and runs only in its program")

// Use makes the workspace compute outputs with a network, which holds the parameters. nil selects the model's layers.
func (ws *Workspace) Use(n Network) { ws.network = n }

// Infer returns the last layer's outputs in inference mode, in a buffer of ws.
func (m *Model) Infer(ws *Workspace, params []float32, b Batch) ([]float32, error) {
	if m.whole != nil {
		return m.inferTask(ws, params, b)
	}
	if ws.network == nil && len(m.layers) == 0 {
		return nil, ErrNoNetwork
	}
	if n, ok := ws.network.(*treeNetwork); ok {
		return m.inferTrees(ws, n.predictor, b), nil
	}
	if ws.network == nil {
		return m.forward(ws, params, m.gather(ws, b), false), nil
	}
	m.checkLength("features", len(b.Features), b.Rows*m.features)
	outputs := resize(&ws.networkOutputs, b.Rows*m.outputs)
	if _, ok := ws.network.(SharingNetwork); !ok {
		b.isShared = nil
	}
	in := Arrays{Rows: b.Rows, Features: b.Features, Raw: b.Raw, Embedded: m.embed(ws, b)}
	in.SharesFeatures = b.isShared != nil && bytes.Equal(raw.Bytes(b.Features[m.features:]), raw.Bytes(b.Features[:len(b.Features)-m.features]))
	return outputs, ws.network.Outputs(in, outputs)
}
