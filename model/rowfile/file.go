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

// File is a view of the content of a row file. Only Set.Index modifies it.
type File struct {
	dimension int
	keys      []uint64
	values    []float32
	packed    []uint16 // replaces values if decode is not nil
	decode    func(dst []float32, src []uint16)
	starts    []uint32 // the first row of each of some equal ranges of keys, and the number of rows; see Set.Index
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

// at returns row i, which the caller must not modify. It uses buffer, which has the size of a row, only if it must decode it.
func (f *File) at(buffer []float32, i int) []float32 {
	if f.decode == nil {
		return f.values[i*f.dimension : (i+1)*f.dimension]
	}
	f.Row(buffer, i)
	return buffer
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
	for first := 0; first < len(keys); first += searchedKeys {
		some := keys[first:min(first+searchedKeys, len(keys))]
		var files [searchedKeys]*File
		var rows [searchedKeys]int
		if err := s.findAll(some, &files, &rows); err != nil {
			return err
		}
		for i, f := range files[:len(some)] {
			row := dst[(first+i)*f.dimension:][:f.dimension]
			if rows[i] >= 0 {
				f.Row(row, rows[i])
			} else {
				clear(row)
				unknown(first + i)
			}
		}
	}
	return nil
}

// Index speeds up lookups with one byte of memory per 16 rows: a search then begins in or next to the cache line of its key.
// It reads all keys, and must precede the lookups.
func (s Set) Index() {
	const rowsPerRange = 64
	for _, f := range s {
		ranges := len(f.keys)/rowsPerRange + 1
		f.starts = make([]uint32, ranges+1)
		for _, key := range f.keys {
			f.starts[sparse.Partition(key*uint64(len(s)), ranges)+1]++
		}
		for i := range ranges {
			f.starts[i+1] += f.starts[i]
		}
	}
}

// guess returns the likely row of a key, given its position in the file's range of keys as a fraction of 2⁶⁴.
func (f *File) guess(position uint64) int {
	if f.starts == nil {
		return sparse.Partition(position, len(f.keys))
	}
	i, within := bits.Mul64(position, uint64(len(f.starts)-1))
	return min(int(f.starts[i])+sparse.Partition(within, int(f.starts[i+1]-f.starts[i])), len(f.keys)-1)
}

// searchedKeys is the number of keys that a Set searches together, so that their cache misses overlap.
const searchedKeys = 64

// findAll sets the file of each key, and the result of its Find. Keys are hashes, so the distance between two keys predicts
// the number of rows between them. Each correction by that number reduces the error of a guess to about its square root.
func (s Set) findAll(keys []uint64, files *[searchedKeys]*File, rows *[searchedKeys]int) error {
	const corrections = 3
	var densities [searchedKeys]float64 // rows per unit of keys
	for i, key := range keys {
		p := sparse.Partition(key, len(s))
		files[i] = s[p]
		if s[p] == nil {
			return fmt.Errorf("rowfile: file %d is not loaded", p)
		}
		rows[i], densities[i] = s[p].guess(key*uint64(len(s))), float64(len(s[p].keys)*len(s))*0x1p-64
	}
	for range corrections {
		for i, key := range keys {
			if sorted := files[i].keys; len(sorted) > 0 {
				distance := int(float64(int64(key-sorted[rows[i]])) * densities[i])
				rows[i] = min(max(rows[i]+distance, 0), len(sorted)-1)
			}
		}
	}
	for i, key := range keys {
		rows[i] = findNear(files[i].keys, key, rows[i])
	}
	return nil
}

// findNear is findKey, but faster if the key's position is close to guess.
func findNear(keys []uint64, key uint64, guess int) int {
	const reach = 4
	if guess < reach || guess+reach > len(keys) {
		return findKey(keys, key)
	}
	near, below := (*[2 * reach]uint64)(keys[guess-reach:]), uint64(0)
	for _, other := range near { // It counts, because a branch would be unpredictable.
		_, isBelow := bits.Sub64(other, key, 0)
		below += isBelow
	}
	switch {
	case below == 0 || below == 2*reach:
		return findKey(keys, key)
	case near[below] == key:
		return guess - reach + int(below)
	}
	return -1
}

// Slice decodes the rows [first, end) into dst, and returns it. dst.Keys refers to the file.
func (f *File) Slice(dst *sparse.Rows, first, end int) *sparse.Rows {
	dst.Keys, dst.Width, dst.Values = f.keys[first:end], f.dimension, sparse.Resize(dst.Values, (end-first)*f.dimension)
	for i := range dst.Keys {
		f.Row(dst.Row(i), first+i)
	}
	return dst
}
