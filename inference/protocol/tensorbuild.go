package protocol

import (
	"encoding/binary"
	"slices"
)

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
	size, data := datatypes[datatype].size, make([]byte, len(t.raw))
	for column := range t.width {
		values := slices.Clip(data[column*t.count*size:][:t.count*size])
		if t.count > 0 {
			CopyElements(values, 1, t.raw[column*size:], t.width, t.count, size)
		}
		tensors[t.first+column] = Tensor{Datatype: datatype, Shape: []int64{int64(t.count)}, Data: values}
	}
}

// CopyElements copies count elements of size bytes each. The strides are in elements.
func CopyElements(dst []byte, dstStride int, src []byte, srcStride, count, size int) {
	if size == 4 { // A call of copy would take several times as long.
		for i := range count {
			*(*[4]byte)(dst[4*i*dstStride:]) = [4]byte(src[4*i*srcStride:])
		}
		return
	}
	for i := range count {
		copy(dst[i*dstStride*size:][:size], src[i*srcStride*size:])
	}
}
