package tabular

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// BlockRows is the number of records that are decoded together: enough to amortize the call, and few enough to stay in
// the CPU cache.
const BlockRows = 512

// Block holds consecutive decoded records of a file in row-major order.
type Block struct {
	Rows     int
	Features []float32 // Rows × len(Layout.Features)
	Keys     []uint64  // the keys of each category of each record
	Counts   []uint32  // number of keys per category and record; empty if that is always one
	Classes  []int32   // class indexes from Layout.Classify; empty if the label is numeric
	Weights  []float32 // empty without Layout.Weight
	Groups   []uint64  // empty without Layout.Group

	ListWeights []float32 // parallel to Keys; empty unless model.Keys.HasWeights
	Times       []float64 // Rows × the number of elapsed times; see model.Keys.AppendTimes

	// IsOutline means that Keys has a fingerprint for each record instead; see Layout.Needs.
	IsOutline bool

	encoded []byte // the buffer of Hash
}

// Need is what a reader requires of the keys of its records.
type Need uint8

// A reader that does not need the keys may receive blocks with IsOutline.
const (
	NeedsKeys         Need = iota
	NeedsFingerprints      // only the results of Block.Fingerprints
	NeedsNoKeys            // not even those
)

// Reset removes all records, and keeps the buffers.
func (b *Block) Reset() {
	*b = Block{
		Features: b.Features[:0], Keys: b.Keys[:0], Counts: b.Counts[:0], Classes: b.Classes[:0], Weights: b.Weights[:0], Groups: b.Groups[:0],
		ListWeights: b.ListWeights[:0], Times: b.Times[:0], encoded: b.encoded,
	}
}

// Fingerprints is Hash with one form of zero and of NaN, because tools differ in whether they keep the sign of a zero, and the bits of
// a NaN. It rewrites the features.
func (b *Block) Fingerprints(visit func(fingerprint uint64)) {
	if b.IsOutline {
		for _, fingerprint := range b.Keys {
			visit(fingerprint)
		}
		return
	}
	for i, x := range b.Features {
		if x == 0 {
			b.Features[i] = 0
		} else if x != x {
			b.Features[i] = float32(math.NaN())
		}
	}
	b.Hash(visit)
}

// Hash passes a hash of each record's features, keys and classes to visit. The hashes are stored, so they must not change.
func (b *Block) Hash(visit func(hash uint64)) {
	if b.Rows == 0 {
		return
	}
	width := len(b.Features) / b.Rows
	numCounts := len(b.Counts) / b.Rows
	numClasses := len(b.Classes) / b.Rows
	numKeys := len(b.Keys) / b.Rows
	numTimes := len(b.Times) / b.Rows
	encoded := b.encoded
	for row, keys := 0, b.Keys; row < b.Rows; row++ {
		encoded = encoded[:0]
		for _, x := range b.Features[row*width : (row+1)*width] {
			encoded = binary.LittleEndian.AppendUint32(encoded, math.Float32bits(x))
		}
		for _, seconds := range b.Times[row*numTimes : (row+1)*numTimes] {
			encoded = binary.LittleEndian.AppendUint64(encoded, math.Float64bits(seconds))
		}
		for _, class := range b.Classes[row*numClasses : (row+1)*numClasses] {
			encoded = binary.LittleEndian.AppendUint32(encoded, uint32(class))
		}
		if numCounts > 0 {
			numKeys = 0
			for _, n := range b.Counts[row*numCounts : (row+1)*numCounts] {
				numKeys += int(n)
			}
		}
		encoded = append(encoded, raw.Bytes(keys[:numKeys])...)
		keys = keys[numKeys:]
		visit(xxhash.Sum64(encoded))
	}
	b.encoded = encoded
}

// Filter removes, in place, the records for which keep returns false.
func (b *Block) Filter(keep func(row int) bool) {
	if b.Rows == 0 {
		return
	}
	width := len(b.Features) / b.Rows
	numCounts := len(b.Counts) / b.Rows
	numClasses := len(b.Classes) / b.Rows
	numKeys := len(b.Keys) / b.Rows
	numWeights := len(b.Weights) / b.Rows
	numGroups := len(b.Groups) / b.Rows
	numTimes := len(b.Times) / b.Rows
	kept, from, to := 0, 0, 0 // records kept; read and write offsets in Keys
	for row := range b.Rows {
		if numCounts > 0 {
			numKeys = 0
			for _, n := range b.Counts[row*numCounts : (row+1)*numCounts] {
				numKeys += int(n)
			}
		}
		if keep(row) {
			if kept < row {
				copyRow(b.Features, kept, row, width)
				copyRow(b.Counts, kept, row, numCounts)
				copyRow(b.Classes, kept, row, numClasses)
				copyRow(b.Weights, kept, row, numWeights)
				copyRow(b.Groups, kept, row, numGroups)
				copyRow(b.Times, kept, row, numTimes)
				copy(b.Keys[to:to+numKeys], b.Keys[from:])
				if len(b.ListWeights) > 0 {
					copy(b.ListWeights[to:to+numKeys], b.ListWeights[from:])
				}
			}
			kept++
			to += numKeys
		}
		from += numKeys
	}
	b.Rows = kept
	b.Features = b.Features[:kept*width]
	b.Keys = b.Keys[:to]
	b.ListWeights = b.ListWeights[:min(to, len(b.ListWeights))]
	b.Counts = b.Counts[:kept*numCounts]
	b.Classes = b.Classes[:kept*numClasses]
	b.Weights = b.Weights[:kept*numWeights]
	b.Groups = b.Groups[:kept*numGroups]
	b.Times = b.Times[:kept*numTimes]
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

// Continue lets ReadBlock read on after the end, for a RecordReader that has received more text. The earlier text may be gone.
func (r *BlockReader) Continue() { r.done, r.label = false, "" }

// WrapError implements Reader.
func (r *BlockReader) WrapError(column int, err error) error {
	if column >= len(r.Columns().Header) { // No record has named a column yet.
		return r.Errorf(column, "%w", err)
	}
	return r.Errorf(column, "column %s: %w", r.Columns().Header[column], err)
}

// ReadBlock implements Reader.
func (r *BlockReader) ReadBlock(b *Block) error {
	l := r.Columns()
	width := len(l.Features)
	b.Rows, b.Features, b.Keys, b.Classes = 0, slices.Grow(b.Features[:0], BlockRows*width), b.Keys[:0], b.Classes[:0]
	b.Counts = b.Counts[:0]
	b.ListWeights = b.ListWeights[:0]
	b.Times = b.Times[:0]
	hasLists := l.Categories.HasLists()
	for !r.done && b.Rows < BlockRows {
		b.Features = b.Features[:(b.Rows+1)*width]
		label, err := r.ReadRecord(b.Features[b.Rows*width:])
		if errors.Is(err, io.EOF) {
			r.done, b.Features = true, b.Features[:b.Rows*width]
			break
		}
		r.count++
		if err == nil && hasLists {
			if column, problem := l.Categories.Check(); problem != nil {
				err = r.WrapError(column, problem)
			}
		}
		if err != nil {
			if err := l.Bad.Skip(r.count-1, err); err != nil {
				return err
			}
			b.Features = b.Features[:b.Rows*width]
			continue
		}
		if l.Label >= 0 {
			if label != r.label || label == "" {
				class, err := l.Classify(label)
				if err != nil {
					if err := l.Bad.Skip(r.count-1, r.Errorf(l.Label, "column %s: %w", l.Header[l.Label], err)); err != nil {
						return err
					}
					b.Features = b.Features[:b.Rows*width]
					continue
				}
				r.label, r.class = label, class
			}
			b.Classes = append(b.Classes, r.class)
		}
		if l.Deferred == nil {
			b.Keys, b.Times = append(b.Keys, l.Keys...), l.Categories.AppendTimes(b.Times)
		}
		if hasLists {
			b.Counts = l.Categories.AppendCounts(b.Counts)
			b.ListWeights = l.Categories.AppendWeights(b.ListWeights)
		}
		b.Rows++
	}
	if b.Rows == 0 {
		return io.EOF
	}
	return nil
}
