// Package treelog lays out the state of a job that trains trees as rows of one table, so that replication, checkpoints
// and digests apply to it unchanged (GB3). The table has three sections:
//
//	head     one row, replaced in every step: the lengths of the other sections
//	records  the log of boost.Replica.Apply, one record per row, each written once
//	model    the serialized forest, written in the last step
//
// Integers are stored as float32 values below 2²⁴, which are exact. A bit pattern could be a NaN, which partitions
// reject.
package treelog

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/training/shard"
)

const (
	// Width is the number of values in a row.
	Width = boost.RecordWidth

	bytesPerValue = 3
	valueLimit    = 1 << (8 * bytesPerValue)
)

// Section is a numbered sequence of rows.
type Section uint64

// The sections. Their numbers are part of the keys.
const (
	Heads Section = iota + 1
	Records
	Model
)

// Key returns the key of a row. It is a bijective hash (the finalizer of SplitMix64), because partitions and their
// indexes need uniform keys (S1).
func (s Section) Key(index int) uint64 { return random.SplitMix(uint64(s)<<56 | uint64(index)) }

// Head describes a version of the table. The Head of version 0 is the zero value.
type Head struct {
	Records int
	// ModelBytes is 0 unless the job has ended at this version.
	ModelBytes int
}

// Step returns the rows that a step writes. first is the number of records already in the log, and records are appended
// after them. model is nil unless the step is the last.
func Step(first int, records []float32, model []byte) shard.RowGradients {
	type row struct {
		key    uint64
		values []float32
	}
	end := first + len(records)/Width
	head := [Width]float32{float32(end % valueLimit), float32(end / valueLimit), float32(len(model) % valueLimit), float32(len(model) / valueLimit)}
	rows := []row{{Heads.Key(0), head[:]}}
	for i := first; i < end; i++ {
		rows = append(rows, row{Records.Key(i), records[(i-first)*Width:][:Width]})
	}
	packed := make([]float32, modelRows(len(model))*Width)
	for i, b := range model {
		packed[i/bytesPerValue] += float32(int(b) << (i % bytesPerValue * 8))
	}
	for i := range len(packed) / Width {
		rows = append(rows, row{Model.Key(i), packed[i*Width:][:Width]})
	}
	slices.SortFunc(rows, func(a, b row) int { return cmp.Compare(a.key, b.key) })
	var g shard.RowGradients
	g.Resize(len(rows), Width)
	for i, r := range rows {
		g.Keys[i] = r.key
		g.Counts[i] = 1
		copy(g.Values[i*Width:], r.values)
	}
	return g
}

// Initialize writes the values of a row that was never written. The values are -0, because the optimizer that replaces
// rows skips -0. A record thus keeps the sign of each zero.
func Initialize(dst []float32, _ uint64) {
	for i := range dst {
		dst[i] = float32(math.Copysign(0, -1))
	}
}

func modelRows(bytes int) int { return (bytes + Width*bytesPerValue - 1) / (Width * bytesPerValue) }

// Source reads the rows of ascending keys at one version into values. A row that was never written is zero.
type Source func(keys []uint64, values []float32) error

// maxKeys is the number of rows in one call of a Source.
const maxKeys = 1 << 16

// read returns the first rows of a section, concatenated.
func (s Source) read(section Section, rows int) ([]float32, error) {
	result := make([]float32, rows*Width)
	for first := 0; first < rows; first += maxKeys {
		order := make([]int, min(maxKeys, rows-first))
		for i := range order {
			order[i] = first + i
		}
		slices.SortFunc(order, func(a, b int) int { return cmp.Compare(section.Key(a), section.Key(b)) })
		keys := make([]uint64, len(order))
		values := make([]float32, len(order)*Width)
		for i, index := range order {
			keys[i] = section.Key(index)
		}
		if err := s(keys, values); err != nil {
			return nil, err
		}
		for i, index := range order {
			copy(result[index*Width:][:Width], values[i*Width:])
		}
	}
	return result, nil
}

// maxLength bounds both lengths in a head. It is far above the lengths of any accepted job.
const maxLength = 1 << 30

// Head returns the head.
func (s Source) Head() (Head, error) {
	row, err := s.read(Heads, 1)
	if err != nil {
		return Head{}, err
	}
	records := float64(row[0]) + float64(float64(row[1])*valueLimit)
	bytes := float64(row[2]) + float64(float64(row[3])*valueLimit)
	if !(min(records, bytes) >= 0 && max(records, bytes) <= maxLength) {
		return Head{}, errors.New("trees: the stored trees have an invalid length")
	}
	return Head{Records: int(records), ModelBytes: int(bytes)}, nil
}

// Records returns all records, concatenated.
func (s Source) Records(h Head) ([]float32, error) { return s.read(Records, h.Records) }

// Model returns the serialized forest.
func (s Source) Model(h Head) ([]byte, error) {
	packed, err := s.read(Model, modelRows(h.ModelBytes))
	if err != nil {
		return nil, err
	}
	model := make([]byte, h.ModelBytes)
	for i := range model {
		model[i] = byte(int(packed[i/bytesPerValue]) >> (i % bytesPerValue * 8))
	}
	return model, nil
}
