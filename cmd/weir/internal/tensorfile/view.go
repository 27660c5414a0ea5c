package tensorfile

import (
	"bytes"
	"errors"
	"io"
	"slices"
)

// maxExpandedBytes bounds a view that repeats its elements, and is thus larger than its storage.
const maxExpandedBytes = 256 << 20

// view is a tensor within a storage. offset and strides count elements.
type view struct {
	data           *io.SectionReader
	dtype          string
	elementBytes   int64
	offset         int64
	shape, strides []int64
}

// rowMajor returns the elements in row-major order. Only a view that is not contiguous is read into memory.
func (v view) rowMajor() (io.Reader, error) {
	if slices.Contains(v.shape, 0) {
		return bytes.NewReader(nil), nil
	}
	available := v.data.Size()/v.elementBytes - v.offset
	if len(v.shape) != len(v.strides) || len(v.shape) > maxDepth || v.offset < 0 || available < 1 {
		return nil, errTensor
	}
	count, extent, isContiguous := int64(1), int64(1), true
	for axis, length := range slices.Backward(v.shape) {
		stride := v.strides[axis]
		switch {
		case length == 1:
			continue
		case length < 0 || stride < 0 || stride > (available-extent)/(length-1):
			return nil, errTensor
		case length > max(available, maxExpandedBytes/v.elementBytes)/count:
			return nil, errors.New("an expanded tensor is too large")
		}
		isContiguous = isContiguous && stride == count
		count *= length
		extent += stride * (length - 1)
	}
	used := io.NewSectionReader(v.data, v.offset*v.elementBytes, extent*v.elementBytes)
	if isContiguous {
		return used, nil
	}
	source, err := io.ReadAll(used)
	if err != nil || int64(len(source)) < used.Size() {
		return nil, errors.Join(errTensor, err)
	}
	return bytes.NewReader(v.gather(nil, source, 0)), nil
}

// gather appends the elements of the axes from axis on, the first of which begins source.
func (v view) gather(target, source []byte, axis int) []byte {
	if axis == len(v.shape) {
		return append(target, source[:v.elementBytes]...)
	}
	for i := range v.shape[axis] {
		target = v.gather(target, source[i*v.strides[axis]*v.elementBytes:], axis+1)
	}
	return target
}
