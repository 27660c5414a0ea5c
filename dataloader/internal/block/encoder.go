package block

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
)

// Encoder collects records, and encodes them as a block. It is not safe for concurrent use.
type Encoder struct {
	shape *Shape
	// HasMissing reports for each number whether it was NaN in any record since the Encoder was created.
	HasMissing []bool
	// Keys is a sample of the keys in the blocks so far. The caller may remove its uses.
	Keys KeySample

	labels  []string // by class, over all blocks
	classes map[string]int32

	records tabular.Block // without keys, counts and list weights
	columns []column      // by category
	slots   []uint16      // hash table of a dictionary: an index plus 1, or 0
	uses    []uint32      // parallel to the keys of a column
	// The spare buffers take the results of expand.
	spareKeys    []uint64
	spareIndices []uint16
}

// column holds the keys of one category.
type column struct {
	keys []uint64
	// byRecord has the position in keys of each record's key. It is nil if keys has one entry for each cell.
	byRecord   []uint16
	ends       []uint32  // nil unless the category is a list; starts with 0
	weights    []float32 // parallel to keys, for a list with weights
	dictionary []uint64  // empty if the cells are keys
	indices    []uint16  // parallel to keys
}

// NewEncoder returns an Encoder without records.
func NewEncoder(shape *Shape) *Encoder {
	e := &Encoder{shape: shape, HasMissing: make([]bool, shape.Numbers), classes: make(map[string]int32), columns: make([]column, len(shape.IsList))}
	for i, isList := range shape.IsList {
		if isList {
			e.columns[i].ends = []uint32{0}
		}
	}
	return e
}

// Classify returns the class by which the records of Add refer to a label.
func (e *Encoder) Classify(label string) int32 {
	class, exists := e.classes[label]
	if !exists {
		class, label = int32(len(e.labels)), strings.Clone(label)
		e.classes[label], e.labels = class, append(e.labels, label)
	}
	return class
}

// Len returns the number of records since the last call of Encode.
func (e *Encoder) Len() int { return e.records.Rows }

// Add adds the records [first, end) of b. If their categories are deferred, AddColumns must precede Encode.
func (e *Encoder) Add(b *tabular.Block, first, end int) {
	r := &e.records
	r.Rows += end - first
	r.Features = appendRows(r.Features, b.Features, b.Rows, first, end)
	r.Times = appendRows(r.Times, b.Times, b.Rows, first, end)
	r.Classes = appendRows(r.Classes, b.Classes, b.Rows, first, end)
	r.Weights = appendRows(r.Weights, b.Weights, b.Rows, first, end)
	r.Groups = appendRows(r.Groups, b.Groups, b.Rows, first, end)
	if len(b.Counts) > 0 {
		e.addLists(b, first, end)
		return
	}
	if len(b.Keys) == 0 {
		return
	}
	for i := range e.columns {
		c := &e.columns[i]
		for at := first*len(e.columns) + i; at < end*len(e.columns); at += len(e.columns) {
			c.keys = append(c.keys, b.Keys[at])
		}
	}
}

// AddColumns adds the keys and times of all collected records, which the batch has decoded.
func (e *Encoder) AddColumns(batch *tabular.ColumnBatch) {
	e.records.Times = batch.AppendTimes(e.records.Times)
	for i := range e.columns {
		c := &e.columns[i]
		c.keys, c.byRecord = batch.AppendKeys(c.keys, i)
	}
}

func appendRows[T any](dst, values []T, rows, first, end int) []T {
	width := len(values) / rows
	return append(dst, values[first*width:end*width]...)
}

func (e *Encoder) addLists(b *tabular.Block, first, end int) {
	next := 0
	for list, count := range b.Counts[:end*len(e.columns)] {
		from := next
		next += int(count)
		if list < first*len(e.columns) {
			continue
		}
		c := &e.columns[list%len(e.columns)]
		c.keys = append(c.keys, b.Keys[from:next]...)
		if c.ends == nil {
			continue
		}
		c.ends = append(c.ends, uint32(len(c.keys)))
		if e.shape.HasListWeights {
			c.weights = append(c.weights, b.ListWeights[from:next]...)
		}
	}
}

// Encode appends the block of the collected records to dst, and removes them. It also returns Block.Labels.
func (e *Encoder) Encode(dst []byte) (content []byte, labels []string) {
	labels = e.renumberLabels()
	dst = appendHeader(dst, e.records.Rows, labels)
	for i := range e.columns {
		c := &e.columns[i]
		e.Keys.addAll(i, c.keys, e.countUses(c))
		e.buildDictionary(c)
		e.expand(c)
		dst = append(appendCounts(dst, len(c.dictionary)), raw.Bytes(c.dictionary)...)
	}
	for i := range e.columns {
		if c := &e.columns[i]; c.ends != nil {
			dst = append(dst, raw.Bytes(c.ends)...)
			size, first := cellBytes(len(c.dictionary)), len(dst)
			dst = extend(dst, size*len(c.keys))
			c.writeCells(dst[first:], size)
			dst = append(dst, raw.Bytes(c.weights)...)
		}
	}
	dst = e.appendRows(dst)
	e.reset()
	return dst, labels
}

func appendHeader(dst []byte, rows int, labels []string) []byte {
	dst = appendCounts(dst, Format, rows, len(labels))
	for _, label := range labels {
		dst = append(appendCounts(dst, len(label)), label...)
	}
	return dst
}

func appendCounts(dst []byte, counts ...int) []byte {
	for _, count := range counts {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(count))
	}
	return dst
}

func extend(dst []byte, n int) []byte { return slices.Grow(dst, n)[:len(dst)+n] }

// renumberLabels numbers the labels of the records in the order of their appearance, and returns them.
func (e *Encoder) renumberLabels() (labels []string) {
	numbers := make([]int32, len(e.labels)) // plus 1
	for i, class := range e.records.Classes {
		if numbers[class] == 0 {
			labels = append(labels, e.labels[class])
			numbers[class] = int32(len(labels))
		}
		e.records.Classes[i] = numbers[class] - 1
	}
	return labels
}

// countUses returns the number of cells for each of the keys of a column, or nil if that is always 1.
func (e *Encoder) countUses(c *column) []uint32 {
	if c.byRecord == nil {
		return nil
	}
	e.uses = sparse.Resize(e.uses, len(c.keys))
	uses := e.uses
	clear(uses)
	for _, position := range c.byRecord {
		uses[position]++
	}
	return uses
}

// expand gives each record of a column its own index, or its own key if there is no dictionary.
func (e *Encoder) expand(c *column) {
	switch {
	case c.byRecord == nil:
	case len(c.dictionary) == 0:
		c.keys, e.spareKeys = gather(e.spareKeys, c.keys, c.byRecord), c.keys
	default:
		c.indices, e.spareIndices = gather(e.spareIndices, c.indices, c.byRecord), c.indices
	}
	c.byRecord = nil
}

// gather returns the values at the given positions. It reuses dst.
func gather[T any](dst, values []T, positions []uint16) []T {
	dst = sparse.Resize(dst, len(positions))
	for i, position := range positions {
		dst[i] = values[position]
	}
	return dst
}

// maxDictionary is the most keys that cells of 2 bytes refer to.
const maxDictionary = 1 << 15

// buildDictionary sets the dictionary and the indices of a column. It leaves the dictionary empty if more than half of the
// cells are distinct: it would then save little space, and cost a reader a cache miss for most records.
func (e *Encoder) buildDictionary(c *column) {
	limit := min(max(len(c.keys), len(c.byRecord))/2, maxDictionary)
	width := bits.Len(uint(limit)) + 1
	e.slots = sparse.Resize(e.slots, 1<<width)
	clear(e.slots)
	slots, dictionary, indices := e.slots, c.dictionary[:0], sparse.Resize(c.indices, len(c.keys))
	for i, key := range c.keys {
		slot := int(key >> (64 - width)) // Keys are hashes.
		for slots[slot] != 0 && dictionary[slots[slot]-1] != key {
			slot = (slot + 1) & (len(slots) - 1)
		}
		if slots[slot] == 0 {
			if len(dictionary) == limit {
				dictionary = dictionary[:0]
				break
			}
			dictionary = append(dictionary, key)
			slots[slot] = uint16(len(dictionary))
		}
		indices[i] = slots[slot] - 1
	}
	c.dictionary, c.indices = dictionary, indices
}

// writeCells writes the cell of each key to dst, stride bytes apart.
func (c *column) writeCells(dst []byte, stride int) {
	switch cellBytes(len(c.dictionary)) {
	case 1:
		for i, index := range c.indices {
			dst[i*stride] = byte(index)
		}
	case 2:
		for i, index := range c.indices {
			binary.LittleEndian.PutUint16(dst[i*stride:], index)
		}
	default:
		for i, key := range c.keys {
			binary.LittleEndian.PutUint64(dst[i*stride:], key)
		}
	}
}

func (e *Encoder) appendRows(dst []byte) []byte {
	r, o := &e.records, e.shape.offsets()
	rowBytes := o.cells
	for i := range e.columns {
		if c := &e.columns[i]; c.ends == nil {
			rowBytes += cellBytes(len(c.dictionary))
		}
	}
	first := len(dst)
	dst = extend(dst, r.Rows*rowBytes)
	rows, offset := dst[first:], 0
	for _, field := range [][]byte{raw.Bytes(r.Features), raw.Bytes(r.Times), raw.Bytes(r.Classes), raw.Bytes(r.Weights), raw.Bytes(r.Groups)} {
		size := len(field) / r.Rows
		for row := 0; row < r.Rows && size > 0; row++ {
			copy(rows[row*rowBytes+offset:], field[row*size:][:size])
		}
		offset += size
	}
	for i := range e.columns {
		if c := &e.columns[i]; c.ends == nil {
			c.writeCells(rows[offset:], rowBytes)
			offset += cellBytes(len(c.dictionary))
		}
	}
	return dst
}

// reset removes the records, after it has noted their missing numbers.
func (e *Encoder) reset() {
	for i, x := range e.records.Features {
		if x != x {
			e.HasMissing[i%len(e.HasMissing)] = true
		}
	}
	e.records.Reset()
	for i := range e.columns {
		c := &e.columns[i]
		c.keys, c.weights = c.keys[:0], c.weights[:0]
		if c.ends != nil {
			c.ends = c.ends[:1]
		}
	}
}
