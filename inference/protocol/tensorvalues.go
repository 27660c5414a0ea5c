package protocol

import "github.com/weir-ml/weir/model"

// TensorValues formats the values of a tensor, for the request log.
type TensorValues struct{ o output }

// Values returns a view of the tensor's values.
func (t *Tensor) Values() *TensorValues {
	v := &TensorValues{output{datatype: t.Datatype, shape: t.Shape}}
	if t.Datatype == model.DatatypeText {
		v.o.strings = decodeStrings(t.Data)
	} else {
		v.o.data = t.Data
	}
	return v
}

// Len returns the number of values.
func (v *TensorValues) Len() int { return v.o.length() }

// Text returns value i, in row-major order. Integers keep all their digits.
func (v *TensorValues) Text(i int) string {
	if v.o.datatype == model.DatatypeText {
		return v.o.strings[i]
	}
	d := datatypes[v.o.datatype]
	value := d.read(v.o.data[i*d.size:])
	return value.String()
}

// JSON returns the values of one record as nested lists.
func (v *TensorValues) JSON(record int) string {
	next := record * (v.Len() / int(v.o.shape[0]))
	return string(v.o.appendNested(nil, v.o.shape[1:], &next))
}
