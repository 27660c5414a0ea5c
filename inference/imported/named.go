package imported

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// named wraps a model in the signature that Found.Name derived from the model's original signature.
type named struct {
	Model
	signature *model.Signature
	// matrix is the index of the model input that is built by joining the first columns, or -1.
	matrix  int
	outputs *Outputs // nil if the model keeps its outputs
}

// withNames wraps m in the given signature. It closes m if the signature does not fit the model, which indicates a
// damaged description.
func withNames(m Model, s *model.Signature) (Model, error) {
	declared := m.Signature()
	n := named{Model: m, signature: s, matrix: -1}
	inputs := len(declared.Inputs)
	if matrixOf(s) < 0 {
		n.matrix = matrixOf(declared)
		if n.matrix >= 0 {
			inputs += widthOf(declared.Inputs[n.matrix]) - 1
		}
	}
	if o, err := FindOutputs(declared, len(s.Classes)); err == nil && reflect.DeepEqual(o.ports(), s.Outputs) {
		n.outputs = o
	}
	if inputs != len(s.Inputs) || (n.outputs == nil && !reflect.DeepEqual(declared.Outputs, s.Outputs)) {
		return nil, errors.Join(errors.New("the model's signature does not match its file; register the model again"), m.Close())
	}
	return n, nil
}

// Unwrap returns the model with the signature of its file, on which callers look for further capabilities.
func Unwrap(m Model) Model {
	if d, ok := m.(decided); ok {
		m = d.Model
	}
	if n, ok := m.(named); ok {
		return n.Model
	}
	return m
}

func (n named) Signature() *model.Signature { return n.signature }

func (n named) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	records := inputs[0].Shape[0]
	if n.matrix >= 0 {
		port := n.Model.Signature().Inputs[n.matrix]
		matrix, err := joinColumns(inputs[:widthOf(port)], port)
		if err != nil {
			return nil, err
		}
		inputs = slices.Insert(slices.Clone(inputs[widthOf(port):]), n.matrix, matrix)
	}
	results, err := n.Model.Run(ctx, inputs)
	if scores := n.signature.Scores; err == nil && scores != nil {
		return results, relabel(results, scores.Names)
	}
	if err != nil || n.outputs == nil {
		return results, err
	}
	values, classes, err := n.outputs.Decode(results, int(records))
	if err != nil {
		return nil, err
	}
	results = make([]protocol.Tensor, len(n.signature.Outputs))
	for i, p := range n.signature.Outputs {
		results[i] = protocol.Tensor{Datatype: p.Datatype, Shape: append([]int64{records}, p.Shape...)}
	}
	// Neither conversion can fail: the values came from a tensor of at most this precision.
	for _, class := range classes {
		_ = results[0].AppendString(n.signature.Classes[class])
	}
	for _, x := range values {
		_ = results[len(results)-1].AppendNumber(x)
	}
	return results, nil
}

// joinColumns interleaves tensors with one value per record.
func joinColumns(columns []protocol.Tensor, port model.Port) (protocol.Tensor, error) {
	records, size := columns[0].Shape[0], elementSize(port.Datatype)
	data := make([]byte, 0, len(columns)*len(columns[0].Data))
	joined := protocol.Tensor{Datatype: port.Datatype, Shape: append([]int64{records}, port.Shape...)}
	if size > 0 && records > 0 {
		joined.Data = data[:cap(data)]
		for i, column := range columns {
			protocol.CopyElements(joined.Data[i*size:], len(columns), column.Data, 1, int(records), size)
		}
		return joined, nil
	}
	offsets := make([]int, len(columns))
	for range records {
		for i := range columns {
			rest := columns[i].Data[offsets[i]:]
			end, err := stringEnd(rest)
			if err != nil {
				return protocol.Tensor{}, err
			}
			data, offsets[i] = append(data, rest[:end]...), offsets[i]+end
		}
	}
	joined.Data = data
	return joined, nil
}
