// Package dictionary encodes a sequence of 64-bit keys as indexes into its sorted distinct keys, in bounded memory.
//
// A [Builder] makes two passes. The first gives each key a provisional index. Once the dictionary is sorted, the second
// pass replaces the provisional indexes with final ones. If there are too many distinct keys for memory, the first pass
// divides the sequence into runs and spills the sorted keys of each run, and Sort merges them. The result does not depend
// on how the sequence was divided.
package dictionary

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
)

// Scratch is a temporary file. It needs 16 bytes for each distinct key of each run.
type Scratch interface {
	io.ReaderAt
	io.WriterAt
}

// MaxRunKeys is the number of distinct keys at which a run ends. They take about 120 MiB.
const MaxRunKeys = 1 << 21

// Builder builds a dictionary. Call Add for the whole sequence, then Sort, then Translate for the whole sequence. The
// zero value keeps all keys in memory.
type Builder struct {
	// NewScratch, if non-nil, is called when the first run is spilled. The caller closes the file.
	NewScratch func() (Scratch, error)

	runKeys int // replaces MaxRunKeys in tests

	// The current run.
	index     sparse.Index // maps a key to its provisional index
	keys      []uint64     // by provisional index, until they are sorted
	positions []uint32     // position in the sorted keys, by provisional index
	final     []uint32     // final index of each sorted key; only for a spilled run
	length    int64        // keys added or, in Translate, keys that remain

	scratch Scratch
	runs    []run // spilled, and not yet translated
}

// run is a part of the sequence. The scratch file has its distinct keys in ascending order, the position of each
// provisional index in that order, and the final index of each key, which the merge writes.
type run struct {
	offset   int64
	distinct int
	length   int64
}

func (r run) positionsOffset() int64 { return r.offset + 8*int64(r.distinct) }
func (r run) indexesOffset() int64   { return r.offset + 12*int64(r.distinct) }
func (r run) end() int64             { return r.offset + 16*int64(r.distinct) }

// Add appends keys to the sequence, and writes their provisional indexes to indexes.
func (b *Builder) Add(indexes []uint32, keys []uint64) error {
	limit := MaxRunKeys
	if b.runKeys > 0 {
		limit = b.runKeys
	}
	if b.NewScratch != nil && len(b.keys) > 0 && len(b.keys)+len(keys) > limit {
		if err := b.spill(); err != nil {
			return err
		}
	}
	b.length += int64(len(keys))
	b.index.FindAll(indexes, keys)
	for i, key := range keys {
		if indexes[i] != sparse.NoSlot {
			continue
		}
		index, isNew := b.index.Insert(key)
		if isNew {
			b.keys = append(b.keys, key)
		}
		indexes[i] = uint32(index)
	}
	return nil
}

// sortRun sorts b.keys, and sets b.positions to the position of each provisional index in them.
func (b *Builder) sortRun() {
	sparse.SortKeys(b.keys, nil)
	b.positions = sparse.Resize(b.positions, len(b.keys))
	var provisional [1024]uint32
	position := uint32(0)
	for keys := range slices.Chunk(b.keys, len(provisional)) {
		b.index.FindAll(provisional[:], keys)
		for _, index := range provisional[:len(keys)] {
			b.positions[index] = position
			position++
		}
	}
}

// spill writes the current run to the scratch file, and starts the next.
func (b *Builder) spill() (err error) {
	r := run{distinct: len(b.keys), length: b.length}
	if len(b.runs) > 0 {
		r.offset = b.runs[len(b.runs)-1].end()
	} else if b.scratch, err = b.NewScratch(); err != nil {
		return err
	}
	b.sortRun()
	_, errKeys := b.scratch.WriteAt(raw.Bytes(b.keys), r.offset)
	_, errPositions := b.scratch.WriteAt(raw.Bytes(b.positions), r.positionsOffset())
	b.runs, b.keys, b.length = append(b.runs, r), b.keys[:0], 0
	b.index.Clear()
	return errors.Join(errKeys, errPositions)
}

// Sort ends the sequence, and passes its distinct keys to emit in ascending order. The slices are valid only during the
// call.
func (b *Builder) Sort(emit func(keys []uint64) error) error {
	defer func() { b.index, b.keys = sparse.Index{}, nil }()
	if len(b.runs) == 0 {
		b.sortRun()
		return emit(b.keys)
	}
	if err := b.spill(); err != nil {
		return err
	}
	return merge(b.scratch, b.runs, emit)
}

// Spilled reports whether the keys have exceeded one run.
func (b *Builder) Spilled() bool { return b.scratch != nil }

// Translate replaces the next provisional indexes of the sequence by their final ones. If the builder has Spilled, it
// also writes their keys to keys.
func (b *Builder) Translate(indexes []uint32, keys []uint64) error {
	for i, index := range indexes {
		for b.length == 0 {
			if err := b.loadRun(); err != nil {
				return err
			}
		}
		b.length--
		indexes[i] = b.positions[index]
		if b.Spilled() {
			keys[i], indexes[i] = b.keys[indexes[i]], b.final[indexes[i]]
		}
	}
	return nil
}

// loadRun makes the next spilled run the current one.
func (b *Builder) loadRun() error {
	r := b.runs[0]
	b.runs, b.length = b.runs[1:], r.length
	b.keys, b.positions, b.final = sparse.Resize(b.keys, r.distinct), sparse.Resize(b.positions, r.distinct), sparse.Resize(b.final, r.distinct)
	_, errKeys := b.scratch.ReadAt(raw.Bytes(b.keys), r.offset)
	_, errPositions := b.scratch.ReadAt(raw.Bytes(b.positions), r.positionsOffset())
	_, errIndexes := b.scratch.ReadAt(raw.Bytes(b.final), r.indexesOffset())
	return errors.Join(errKeys, errPositions, errIndexes)
}

var errTooManyKeys = fmt.Errorf("the categories have more than %d distinct values; train on the data in parts, as a stream or a chain of warm starts",
	uint32(math.MaxUint32))
