package model

import (
	"encoding/binary"
	"fmt"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/safetensors"
	"github.com/weir-ml/weir/model/sparse"
)

// Rows is a trained embedding table, fully in memory, for evaluation and serving. It is immutable.
type Rows struct {
	name      string // of the table
	dimension int
	keys      []uint64 // ascending
	values    []float32
	index     sparse.Index
}

// NewRows is NewRowsOf for the first table.
func (m *Model) NewRows(keys []uint64, values []float32) (*Rows, error) {
	return m.NewRowsOf(0, keys, values)
}

// NewRowsOf returns one of the model's tables, given its ascending keys and their concatenated rows. It retains both slices.
func (m *Model) NewRowsOf(table int, keys []uint64, values []float32) (*Rows, error) {
	if m.Tables() == nil {
		return nil, fmt.Errorf("model: got %d embedding rows for a model without categorical columns", len(keys))
	}
	t := m.Tables()[table]
	r := &Rows{name: t.Name, dimension: t.Dimension, keys: keys, values: values}
	if len(values) != len(keys)*r.dimension {
		return nil, fmt.Errorf("model: embedding table size mismatch: got %d values for %d rows of dimension %d", len(values), len(keys), r.dimension)
	}
	r.index.Reserve(len(keys))
	for i, key := range keys {
		if i > 0 && key <= keys[i-1] {
			return nil, fmt.Errorf("model: embedding keys must be strictly increasing, but row %d is out of order", i)
		}
		r.index.Insert(key)
	}
	return r, nil
}

// Read writes the row of each key to dst. A key that training never saw gets a row of zeros, and unknown is called with
// its index.
func (r *Rows) Read(dst []float32, keys []uint64, unknown func(index int)) {
	d := r.dimension
	var slots [64]uint32 // The cache misses of so many keys overlap.
	for first := 0; first < len(keys); first += len(slots) {
		some := keys[first:min(first+len(slots), len(keys))]
		r.index.FindAll(slots[:], some)
		for i, slot := range slots[:len(some)] {
			row := dst[(first+i)*d:][:d]
			if slot != sparse.NoSlot {
				copy(row, r.values[int(slot)*d:])
			} else {
				clear(row)
				unknown(first + i)
			}
		}
	}
}

// Digest returns the table's digest in the form that Model.Digest takes. A nil receiver stands for a model without a
// table.
func (r *Rows) Digest() []sparse.Digest {
	if r == nil {
		return nil
	}
	var d sparse.Digest
	var h sparse.Hasher
	for i, key := range r.keys {
		h.Add(&d, key, r.values[i*r.dimension:(i+1)*r.dimension])
	}
	return []sparse.Digest{d}
}

// The tensors that hold a table in a bundle have the table's name and these suffixes.
const (
	keysSuffix = "/keys"
	rowsSuffix = "/rows"
)

// tensors returns the stored form of the table: the keys as uint64, and a matrix of their rows.
func (r *Rows) tensors() ([]safetensors.Tensor, error) {
	if len(r.values) > maxParameters/2 {
		return nil, fmt.Errorf("model: the embedding table is too large for one file: got %d values, the limit is %d", len(r.values), maxParameters/2)
	}
	keys, err := binary.Append(nil, binary.LittleEndian, r.keys)
	if err != nil {
		return nil, err
	}
	values, err := binary.Append(nil, binary.LittleEndian, r.values)
	return []safetensors.Tensor{
		{Name: r.name + keysSuffix, DType: "U64", Shape: []int{len(r.keys)}, Data: keys},
		{Name: r.name + rowsSuffix, DType: safetensors.Float32, Shape: []int{len(r.keys), r.dimension}, Data: values},
	}, err
}

// extractRows extracts a table from the tensors of a bundle, and returns the remaining tensors.
func (m *Model) extractRows(table int, tensors []safetensors.Tensor) (rows *Rows, rest []safetensors.Tensor, err error) {
	name := m.Tables()[table].Name
	var keys []uint64
	var values []float32
	for _, t := range tensors {
		switch {
		case t.Name == name+keysSuffix && t.DType == "U64" && len(t.Shape) == 1:
			keys = make([]uint64, t.Shape[0])
			_, err = binary.Decode(t.Data, binary.LittleEndian, keys)
		case t.Name == name+rowsSuffix && t.DType == safetensors.Float32:
			if raw.AreAligned(t.Data, 4) {
				values = raw.Floats(t.Data)
				continue
			}
			values = make([]float32, len(t.Data)/4)
			_, err = binary.Decode(t.Data, binary.LittleEndian, values)
		default:
			rest = append(rest, t)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("tensor %q: %w", t.Name, err)
		}
	}
	rows, err = m.NewRowsOf(table, keys, values)
	return rows, rest, err
}

// All returns the ascending keys and their concatenated rows. The caller must not modify them.
func (r *Rows) All() (keys []uint64, values []float32) { return r.keys, r.values }
