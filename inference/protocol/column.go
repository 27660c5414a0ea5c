package protocol

import "github.com/weir-ml/weir/model"

// Column returns the values of a request's column as strings, whether or not the model reads it. It returns nil if the
// request has no such column. See Spread for how the values relate to the records.
func (m *Model) Column(r *Request, name string, maxBytes int) []string {
	reader := New(&model.Signature{Inputs: []model.Port{{Name: name, Datatype: model.DatatypeText}}, Outputs: m.signature.Outputs}, nil)
	reader.byName, reader.sole = true, nil
	var q Query
	if reader.Decode(r, maxBytes, &q) != nil {
		return nil
	}
	return decodeStrings(q.Tensors[0].Data)
}
