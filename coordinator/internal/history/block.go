package history

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// magic is the prefix of a block.
//
// A block is an object that holds values in arrival order. The format is append-only, so the leader rewrites the last
// block of a run until it is full.
//
//	magic              8 bytes, including the format version
//	for each value:
//	  metric           uvarint: index among the metrics of this block. A new metric has the next index, and is
//	                   followed by the four strings of its Key, each prefixed with its length as a uvarint
//	  step             varint: delta from this metric's previous step in the block; the first from 0
//	  time             varint: delta from the block's previous value in milliseconds; the first from 0
//	  value            float64, little-endian
const magic = "weirhis1"

// maxNameBytes is the longest name that the decoder accepts.
const maxNameBytes = 1 << 20

// block is the encoder state of a block.
type block struct {
	key     string
	content []byte
	values  int
	indexes map[Key]int
	steps   []int64 // last step, by metric index
	time    int64
}

func (b *block) add(sample Sample) {
	if b.indexes == nil {
		b.indexes, b.content = make(map[Key]int), []byte(magic)
	}
	index, known := b.indexes[sample.Key]
	if !known {
		index = len(b.steps)
		b.indexes[sample.Key], b.steps = index, append(b.steps, 0)
	}
	b.content = binary.AppendUvarint(b.content, uint64(index))
	if !known {
		for _, name := range []string{sample.Metric, sample.Model, sample.Data, sample.Digest} {
			b.content = append(binary.AppendUvarint(b.content, uint64(len(name))), name...)
		}
	}
	// The deltas may overflow; decoding wraps around in the same way.
	b.content = binary.AppendVarint(b.content, sample.Step-b.steps[index])
	b.content = binary.AppendVarint(b.content, sample.Time-b.time)
	b.content = binary.LittleEndian.AppendUint64(b.content, math.Float64bits(sample.Value.Value))
	b.steps[index], b.time = sample.Step, sample.Time
	b.values++
}

var errCorrupt = errors.New("the metric history block is damaged")

// decodeBlock calls f for each value of a block.
func decodeBlock(content []byte, f func(Sample)) error {
	if len(content) < len(magic) || string(content[:len(magic)]) != magic {
		return fmt.Errorf("%w or was written by a newer release", errCorrupt)
	}
	content = content[len(magic):]
	var keys []Key
	var steps []int64
	time := int64(0)
	ok := true
	uvarint := func() uint64 {
		x, n := binary.Uvarint(content)
		if n <= 0 {
			ok = false
			return 0
		}
		content = content[n:]
		return x
	}
	varint := func() int64 { // zigzag, as in binary.Varint
		x := uvarint()
		return int64(x>>1) ^ -int64(x&1)
	}
	for len(content) > 0 {
		index := uvarint()
		if index > uint64(len(keys)) {
			return errCorrupt
		}
		if index == uint64(len(keys)) {
			var key Key
			for _, name := range []*string{&key.Metric, &key.Model, &key.Data, &key.Digest} {
				length := uvarint()
				if !ok || length > maxNameBytes || length > uint64(len(content)) {
					return errCorrupt
				}
				*name, content = string(content[:length]), content[length:]
			}
			keys, steps = append(keys, key), append(steps, 0)
		}
		steps[index] += varint()
		time += varint()
		if !ok || len(content) < 8 {
			return errCorrupt
		}
		f(Sample{Key: keys[index], Value: Value{steps[index], time, math.Float64frombits(binary.LittleEndian.Uint64(content))}})
		content = content[8:]
	}
	return nil
}
