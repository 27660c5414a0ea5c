package dataloader

import (
	"errors"
	"io"
	"slices"
)

// BlockRows is the number of records that are decoded together: enough to amortize the call, and few enough to stay in
// the CPU cache.
const blockRows = 512

// Block holds consecutive decoded records of a file in row-major order.
type block struct {
	rows     int
	features []float32 // Rows × len(Layout.Features)
	keys     []uint64  // the keys of each category of each record
	counts   []uint32  // number of keys per category and record; empty if that is always one
	classes  []int32   // class indexes from Layout.Classify; empty if the label is numeric
}

// visitor receives the next records of a file. It may modify the block, but must not retain it.
type visitor func(b *block) error

// filter removes from b the records that are not selected. first is the dataset-wide index of b's first record.
func (b *block) keep(s *Selection, first uint64) {
	if s != nil {
		b.filter(func(row int) bool { return s.contains(first + uint64(row)) })
	}
}

// Filter removes, in place, the records for which keep returns false.
func (b *block) filter(wanted func(row int) bool) {
	if b.rows == 0 {
		return
	}
	width, numCounts, numClasses := len(b.features)/b.rows, len(b.counts)/b.rows, len(b.classes)/b.rows
	numKeys := len(b.keys) / b.rows
	kept, from, to := 0, 0, 0 // records kept; read and write offsets in Keys
	for row := range b.rows {
		if numCounts > 0 {
			numKeys = 0
			for _, n := range b.counts[row*numCounts : (row+1)*numCounts] {
				numKeys += int(n)
			}
		}
		if wanted(row) {
			if kept < row {
				copyRow(b.features, kept, row, width)
				copyRow(b.counts, kept, row, numCounts)
				copyRow(b.classes, kept, row, numClasses)
				copy(b.keys[to:to+numKeys], b.keys[from:])
			}
			kept++
			to += numKeys
		}
		from += numKeys
	}
	b.rows, b.features, b.keys = kept, b.features[:kept*width], b.keys[:to]
	b.counts, b.classes = b.counts[:kept*numCounts], b.classes[:kept*numClasses]
}

// copyRow copies row from over row to.
func copyRow[T any](values []T, to, from, width int) {
	copy(values[to*width:(to+1)*width], values[from*width:])
}

// BlockReader adapts a RecordReader to the Reader interface.
type BlockReader struct {
	RecordReader
	label string // label of the previous record, cached together with its class
	class int32
	count int64 // records read so far, including skipped ones
	done  bool
}

// WrapError implements Reader.
func (r *BlockReader) WrapError(column int, err error) error {
	if column >= len(r.Columns().header) { // No record has named a column yet.
		return r.Errorf(column, "%w", err)
	}
	return r.Errorf(column, "column %s: %w", r.Columns().header[column], err)
}

// ReadBlock implements Reader.
func (r *BlockReader) ReadBlock(b *block) error {
	l := r.Columns()
	width := len(l.features)
	b.rows, b.features, b.keys, b.classes = 0, slices.Grow(b.features[:0], blockRows*width), b.keys[:0], b.classes[:0]
	b.counts = b.counts[:0]
	hasLists := l.categories.HasLists()
	for !r.done && b.rows < blockRows {
		b.features = b.features[:(b.rows+1)*width]
		label, err := r.ReadRecord(b.features[b.rows*width:])
		if errors.Is(err, io.EOF) {
			r.done, b.features = true, b.features[:b.rows*width]
			break
		}
		r.count++
		if err != nil {
			if err := l.bad.skip(r.count-1, err); err != nil {
				return err
			}
			b.features = b.features[:b.rows*width]
			continue
		}
		if l.label >= 0 {
			if label != r.label || label == "" {
				class, err := l.classify(label)
				if err != nil {
					if err := l.bad.skip(r.count-1, r.Errorf(l.label, "column %s: %w", l.header[l.label], err)); err != nil {
						return err
					}
					b.features = b.features[:b.rows*width]
					continue
				}
				r.label, r.class = label, class
			}
			b.classes = append(b.classes, r.class)
		}
		b.keys = append(b.keys, l.keys...)
		if hasLists {
			b.counts = l.categories.AppendCounts(b.counts)
		}
		b.rows++
	}
	if b.rows == 0 {
		return io.EOF
	}
	return nil
}
