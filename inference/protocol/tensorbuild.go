package protocol

import "encoding/binary"

// AppendNumber appends a number to the tensor's data, converted as in a request. NaN is a missing value.
func (t *Tensor) AppendNumber(x float64) (err error) {
	t.Data, err = (&value{kind: kindFloat, float: x, bits: 64}).appendRaw(t.Data, t.Datatype)
	return err
}

// AppendString appends a string to the tensor's data, converted as in a request.
func (t *Tensor) AppendString(text string) (err error) {
	if datatypes[t.Datatype].size == 0 {
		t.Data = append(binary.LittleEndian.AppendUint32(t.Data, uint32(len(text))), text...)
		return nil
	}
	t.Data, err = (&value{kind: kindString, text: []byte(text)}).appendRaw(t.Data, t.Datatype)
	return err
}

// splitColumns stores a request tensor that holds several inputs of an imported model as one tensor per input.
func (t *inputTensor) splitColumns(tensors []Tensor) {
	datatype := t.columns[0].Datatype
	size, data := datatypes[datatype].size, make([]byte, 0, len(t.raw))
	for column := range t.width {
		start := len(data)
		for record := range t.count {
			data = append(data, t.raw[(record*t.width+column)*size:][:size]...)
		}
		tensors[t.first+column] = Tensor{Datatype: datatype, Shape: []int64{int64(t.count)}, Data: data[start:len(data):len(data)]}
	}
}
