// Package block is the stored form of a few thousand decoded records (D22). It performs no I/O. Start with Encoder and Parse.
//
// A block has one row of equal length per record, so that a shuffled read costs few cache misses. A row refers to the keys of
// a category through the block's dictionary of that category, unless most of them are distinct. All numbers are little-endian.
//
//	size         content
//	4            format, 2
//	4            number of records, n
//	4            number of labels; each follows as its length in 4 bytes, and its text
//	per category 4: the length of its dictionary, or 0 if its cells are keys; then the dictionary, 8 bytes per key
//	per list     4 × (n + 1): the offsets of each record's values; their cells; their float32 weights, if the Shape has any
//	n rows       float32 numbers; float64 times; the label's index in 4 bytes; a float32 weight; a group in 8 bytes;
//	             a cell for each category that is no list
//
// A cell is an index of 1 byte into a dictionary of at most 256 keys, an index of 2 bytes, or a key.
package block

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Format is the number of the stored format. A new format gets new names, so blocks are never migrated. Format 1
// has the same layout, but its blocks may have been decoded under a header that the file does not have.
const Format = 2

// Shape describes the records of a block. It is not stored.
type Shape struct {
	Numbers, Times int
	// IsList has an entry for each category.
	IsList                        []bool
	HasLabel, HasWeight, HasGroup bool
	HasListWeights                bool
}

// offsets are the positions of the fields in a row, and of its first cell.
type offsets struct{ times, label, weight, group, cells int }

func (s *Shape) offsets() (o offsets) {
	sizeIf := func(isPresent bool, size int) int {
		if isPresent {
			return size
		}
		return 0
	}
	o.times = 4 * s.Numbers
	o.label = o.times + 8*s.Times
	o.weight = o.label + sizeIf(s.HasLabel, 4)
	o.group = o.weight + sizeIf(s.HasWeight, 4)
	o.cells = o.group + sizeIf(s.HasGroup, 8)
	return o
}

// cellBytes returns the size of a cell, given the length of its dictionary.
func cellBytes(dictionary int) int {
	switch {
	case dictionary == 0:
		return 8
	case dictionary <= 1<<8:
		return 1
	}
	return 2
}

// Block is a parsed block. It is immutable.
type Block struct {
	Rows int
	// Labels are the distinct labels, in the order of their first records.
	Labels []string

	offsets
	rows       []byte
	rowBytes   int
	categories []category
}

type category struct {
	dictionary []byte
	cellBytes  int
	offset     int // of the cell in a row
	// The remaining fields are nil unless the category is a list.
	ends, cells, weights []byte
}

// ErrInvalid reports content that no Encoder has written for the shape.
var ErrInvalid = errors.New("invalid block of decoded records")

// cursor reads the sections of a block. After the end, it returns zeros and sets isShort.
type cursor struct {
	rest    []byte
	isShort bool
}

func (c *cursor) take(count, size int) (section []byte) {
	if size > 0 && count > len(c.rest)/size {
		c.isShort = true
		return nil
	}
	section, c.rest = c.rest[:count*size], c.rest[count*size:]
	return section
}

func (c *cursor) count() int {
	if section := c.take(1, 4); section != nil {
		return int(binary.LittleEndian.Uint32(section))
	}
	return 0
}

// Parse returns the block in content, which it retains.
func Parse(content []byte, shape *Shape) (*Block, error) {
	c := &cursor{rest: content}
	if c.count() != Format {
		return nil, ErrInvalid
	}
	b := &Block{Rows: c.count(), offsets: shape.offsets(), categories: make([]category, len(shape.IsList))}
	for n := c.count(); n > 0 && !c.isShort; n-- {
		b.Labels = append(b.Labels, string(c.take(c.count(), 1)))
	}
	b.rowBytes = b.cells
	for i, isList := range shape.IsList {
		category, length := &b.categories[i], c.count()
		category.dictionary, category.cellBytes = c.take(length, 8), cellBytes(length)
		if !isList {
			category.offset = b.rowBytes
			b.rowBytes += category.cellBytes
		}
	}
	for i, isList := range shape.IsList {
		if isList && !b.categories[i].parseList(c, b.Rows, shape.HasListWeights) {
			return nil, ErrInvalid
		}
	}
	b.rows = c.take(b.Rows, b.rowBytes)
	if c.isShort || len(c.rest) > 0 {
		return nil, ErrInvalid
	}
	return b, nil
}

// parseList reads the sections of a list, and reports whether its offsets ascend.
func (cat *category) parseList(c *cursor, rows int, hasWeights bool) bool {
	cat.ends = c.take(rows+1, 4)
	if c.isShort {
		return false
	}
	values := 0
	for row := range rows + 1 {
		end := int(binary.LittleEndian.Uint32(cat.ends[4*row:]))
		if end < values {
			return false
		}
		values = end
	}
	cat.cells = c.take(values, cat.cellBytes)
	if hasWeights {
		cat.weights = c.take(values, 4)
	}
	return true
}

// key returns the key for the cell at the start of cells. It reports false for an index beyond the dictionary.
func (cat *category) key(cells []byte) (uint64, bool) {
	index := int(cells[0])
	switch cat.cellBytes {
	case 8:
		return binary.LittleEndian.Uint64(cells), true
	case 2:
		index |= int(cells[1]) << 8
	}
	if 8*index+8 > len(cat.dictionary) {
		return 0, false
	}
	return binary.LittleEndian.Uint64(cat.dictionary[8*index:]), true
}

// Projection selects and orders the fields of the records that a reader needs.
type Projection struct {
	// Numbers, Times and Categories are positions in the Shape.
	Numbers, Times, Categories []int
	// The remaining fields request those of tabular.Block.
	Weights, Groups, Counts, ListWeights bool
}

// Append appends a record to dst. classes has the class of each of b.Labels, or is nil to omit the label.
func (b *Block) Append(dst *tabular.Block, row int, p *Projection, classes []int32) error {
	fields := b.rows[row*b.rowBytes:][:b.rowBytes]
	if err := b.appendFields(dst, fields, p, classes); err != nil {
		return err
	}
	if p.Counts {
		return b.appendLists(dst, row, fields, p)
	}
	first := len(dst.Keys)
	dst.Keys = slices.Grow(dst.Keys, len(p.Categories))[:first+len(p.Categories)]
	keys := dst.Keys[first:]
	for n, i := range p.Categories {
		var isValid bool
		if keys[n], isValid = b.categories[i].key(fields[b.categories[i].offset:]); !isValid {
			return ErrInvalid
		}
	}
	return nil
}

// AppendRows is Append for the records [first, end). It takes the keys one category at a time, which has no branch on the size of a cell.
func (b *Block) AppendRows(dst *tabular.Block, first, end int, p *Projection, classes []int32) error {
	for row := first; row < end; row++ {
		fields := b.rows[row*b.rowBytes:][:b.rowBytes]
		err := b.appendFields(dst, fields, p, classes)
		if err == nil && p.Counts {
			err = b.appendLists(dst, row, fields, p)
		}
		if err != nil {
			return err
		}
	}
	if p.Counts || first == end {
		return nil
	}
	start, width := len(dst.Keys), len(p.Categories)
	dst.Keys = slices.Grow(dst.Keys, (end-first)*width)[:start+(end-first)*width]
	for n, i := range p.Categories {
		cat := &b.categories[i]
		if !cat.gather(dst.Keys[start+n:], width, b.rows[first*b.rowBytes+cat.offset:end*b.rowBytes], b.rowBytes) {
			return ErrInvalid
		}
	}
	return nil
}

// gather is key for cells that are rowBytes apart. It stores their keys width apart.
func (cat *category) gather(keys []uint64, width int, cells []byte, rowBytes int) bool {
	dictionary := cat.dictionary
	switch cat.cellBytes {
	case 1:
		for to, from := 0, 0; to < len(keys); to, from = to+width, from+rowBytes {
			at := 8 * int(cells[from])
			if at+8 > len(dictionary) {
				return false
			}
			keys[to] = binary.LittleEndian.Uint64(dictionary[at : at+8])
		}
	case 2:
		for to, from := 0, 0; to < len(keys); to, from = to+width, from+rowBytes {
			at := 8 * int(binary.LittleEndian.Uint16(cells[from:from+2]))
			if at+8 > len(dictionary) {
				return false
			}
			keys[to] = binary.LittleEndian.Uint64(dictionary[at : at+8])
		}
	default:
		for to, from := 0, 0; to < len(keys); to, from = to+width, from+rowBytes {
			keys[to] = binary.LittleEndian.Uint64(cells[from : from+8])
		}
	}
	return true
}

// appendFields appends a record without its keys.
func (b *Block) appendFields(dst *tabular.Block, fields []byte, p *Projection, classes []int32) error {
	dst.Rows++
	for _, i := range p.Numbers {
		dst.Features = append(dst.Features, math.Float32frombits(binary.LittleEndian.Uint32(fields[4*i:])))
	}
	for _, i := range p.Times {
		dst.Times = append(dst.Times, math.Float64frombits(binary.LittleEndian.Uint64(fields[b.times+8*i:])))
	}
	if classes != nil {
		label := binary.LittleEndian.Uint32(fields[b.label:])
		if int(label) >= len(classes) {
			return ErrInvalid
		}
		dst.Classes = append(dst.Classes, classes[label])
	}
	if p.Weights {
		dst.Weights = append(dst.Weights, math.Float32frombits(binary.LittleEndian.Uint32(fields[b.weight:])))
	}
	if p.Groups {
		dst.Groups = append(dst.Groups, binary.LittleEndian.Uint64(fields[b.group:]))
	}
	return nil
}

// appendLists appends the keys of a record, with their counts and weights.
func (b *Block) appendLists(dst *tabular.Block, row int, fields []byte, p *Projection) error {
	for _, i := range p.Categories {
		cat := &b.categories[i]
		cells, first, end := cat.cells, 0, 1
		if cat.ends == nil {
			cells = fields[cat.offset:]
		} else {
			first, end = int(binary.LittleEndian.Uint32(cat.ends[4*row:])), int(binary.LittleEndian.Uint32(cat.ends[4*row+4:]))
		}
		dst.Counts = append(dst.Counts, uint32(end-first))
		for value := first; value < end; value++ {
			key, isValid := cat.key(cells[value*cat.cellBytes:])
			if !isValid {
				return ErrInvalid
			}
			dst.Keys = append(dst.Keys, key)
			if p.ListWeights {
				dst.ListWeights = append(dst.ListWeights, cat.weight(value))
			}
		}
	}
	return nil
}

func (cat *category) weight(value int) float32 {
	if cat.weights == nil {
		return 1
	}
	return math.Float32frombits(binary.LittleEndian.Uint32(cat.weights[4*value:]))
}
