package rowfile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/safetensors"
	"github.com/weir-ml/weir/model/sparse"
)

const (
	keysTensor = "categories/keys"
	rowsTensor = "categories/rows"
)

// A half is a 16-bit format of values.
type half struct {
	dtype  safetensors.DType
	encode func(dst []uint16, src []float32)
	decode func(dst []float32, src []uint16)
}

var halves = []half{{"F16", kernel.ToFloat16, kernel.FromFloat16}, {"BF16", kernel.ToBFloat16, kernel.FromBFloat16}}

// pack returns values in this format, or false if the conversion would change any value's bits.
func (h half) pack(values []float32) (packed []uint16, ok bool) {
	var restored [512]float32
	for block := range slices.Chunk(values, len(restored)) {
		first := len(packed)
		if first > 0 { // A table of another precision fails in the first block, before this allocation.
			packed = slices.Grow(packed, len(values)-first)
		}
		packed = append(packed, make([]uint16, len(block))...)
		h.encode(packed[first:], block)
		h.decode(restored[:len(block)], packed[first:])
		if !bytes.Equal(raw.Bytes(restored[:len(block)]), raw.Bytes(block)) {
			return nil, false
		}
	}
	return packed, true
}

// Encode returns the file that holds the given ascending keys and their concatenated rows.
func Encode(keys []uint64, values []float32, dimension int) ([]byte, error) {
	return Append(nil, keys, values, nil, dimension)
}

// Append is Encode, but appends the file to dst. If order is not nil, the row of keys[i] is row order[i] of values, and any
// row that order omits must equal one that it lists.
func Append(dst []byte, keys []uint64, values []float32, order []uint32, dimension int) ([]byte, error) {
	dtype, data, rowBytes := safetensors.Float32, raw.Bytes(values), 4*dimension
	for _, h := range halves {
		if packed, ok := h.pack(values); ok {
			dtype, data, rowBytes = h.dtype, raw.Bytes(packed), 2*dimension
			break
		}
	}
	size := len(data)
	if order != nil {
		size = len(order) * rowBytes
	}
	header, err := safetensors.Header([]safetensors.Tensor{
		{Name: keysTensor, DType: "U64", Shape: []int{len(keys)}, Data: raw.Bytes(keys)},
		{Name: rowsTensor, DType: dtype, Shape: []int{len(keys), dimension}, Data: data[:size]},
	}, nil)
	if err != nil {
		return nil, err
	}
	dst = append(append(slices.Grow(dst, len(header)+8*len(keys)+size), header...), raw.Bytes(keys)...)
	if order == nil {
		return append(dst, data...), nil
	}
	for _, row := range order {
		dst = append(dst, data[int(row)*rowBytes:int(row+1)*rowBytes]...)
	}
	return dst, nil
}

// File is a view of the content of a row file. It is immutable.
type File struct {
	dimension int
	keys      []uint64
	values    []float32
	packed    []uint16 // replaces values if decode is not nil
	decode    func(dst []float32, src []uint16)
}

// Parse returns a view of content. It reads only the header; Table.Open also verifies the rest.
func Parse(content []byte) (*File, error) {
	tensors, _, err := safetensors.Decode(content)
	if err != nil {
		return nil, err
	}
	if len(tensors) != 2 {
		return nil, fmt.Errorf("expected 2 tensors, got %d", len(tensors))
	}
	keys, rows := tensors[0], tensors[1]
	if keys.Name != keysTensor || keys.DType != "U64" || rows.Name != rowsTensor ||
		len(rows.Shape) != 2 || rows.Shape[1] < 1 || !slices.Equal(keys.Shape, rows.Shape[:1]) {
		return nil, fmt.Errorf("expected the tensors %s and %s, with one row for each key", keysTensor, rowsTensor)
	}
	if len(keys.Data) > 0 && !raw.AreAligned(keys.Data, 8) {
		return nil, errors.New("the keys are not aligned")
	}
	f := &File{dimension: rows.Shape[1], keys: view[uint64](keys.Data)}
	if rows.DType == safetensors.Float32 {
		f.values = view[float32](rows.Data)
		return f, nil
	}
	for _, h := range halves {
		if h.dtype == rows.DType {
			f.packed, f.decode = view[uint16](rows.Data), h.decode
			return f, nil
		}
	}
	return nil, fmt.Errorf("rows of type %s are not supported", rows.DType)
}

// view reinterprets aligned bytes as numbers.
func view[T uint16 | uint64 | float32](b []byte) []T {
	if len(b) == 0 {
		return nil
	}
	return unsafe.Slice((*T)(unsafe.Pointer(&b[0])), len(b)/int(unsafe.Sizeof(T(0))))
}

// Keys returns the keys in ascending order. The caller must not modify them.
func (f *File) Keys() []uint64 { return f.keys }

// Row writes row i to dst.
func (f *File) Row(dst []float32, i int) {
	d := f.dimension
	if f.decode != nil {
		f.decode(dst[:d], f.packed[i*d:(i+1)*d])
	} else {
		copy(dst[:d], f.values[i*d:(i+1)*d])
	}
}

// Find returns the index of a key's row, or -1.
func (f *File) Find(key uint64) int { return findKey(f.keys, key) }

// findKey returns the index of a key among ascending keys, or -1.
func findKey(keys []uint64, key uint64) int {
	// Keys are hashes, so interpolation gets close in a few steps and touches few pages. The binary search that follows
	// bounds the cost for any other distribution.
	const maxInterpolations, minKeys = 6, 8
	first, last := 0, len(keys)-1
	if last < 0 || key < keys[first] || key > keys[last] {
		return -1
	}
	for range maxInterpolations {
		low, high := keys[first], keys[last]
		if last-first < minKeys || key < low || key >= high {
			break
		}
		upper, lower := bits.Mul64(key-low, uint64(last-first))
		offset, _ := bits.Div64(upper, lower, high-low)
		switch guess := first + int(offset); {
		case keys[guess] < key:
			first = guess + 1
		case keys[guess] > key:
			last = guess - 1
		default:
			return guess
		}
	}
	if i, found := slices.BinarySearch(keys[first:last+1], key); found {
		return first + i
	}
	return -1
}

// Set is the files of a table, in order. A file that the process does not hold is nil.
type Set []*File

// ReadRows implements model.RowReader. It fails for a key whose file is nil.
func (s Set) ReadRows(_ context.Context, dst []float32, keys []uint64, unknown func(index int)) error {
	for i, key := range keys {
		p := sparse.Partition(key, len(s))
		f := s[p]
		if f == nil {
			return fmt.Errorf("rowfile: file %d is not loaded", p)
		}
		row := dst[i*f.dimension : (i+1)*f.dimension]
		if index := f.Find(key); index >= 0 {
			f.Row(row, index)
		} else {
			clear(row)
			unknown(i)
		}
	}
	return nil
}

// Slice decodes the rows [first, end) into dst, and returns it. dst.Keys refers to the file.
func (f *File) Slice(dst *sparse.Rows, first, end int) *sparse.Rows {
	dst.Keys, dst.Width, dst.Values = f.keys[first:end], f.dimension, sparse.Resize(dst.Values, (end-first)*f.dimension)
	for i := range dst.Keys {
		f.Row(dst.Row(i), first+i)
	}
	return dst
}
