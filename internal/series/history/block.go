package history

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// A block is an object with values, in the order in which they came. It can be written on at its end, so a leader writes the last block of a
// run again and again until it is full.
//
//	magic              8 bytes: "weirhist" with a version that is part of it, see magic
//	for each value:
//	  metric           uvarint: its place among those of this block. A new one has the next place, and is followed by
//	                   its four names, each with its length as uvarint before it
//	  step             varint: the distance from the last one of this metric in the block; the first from 0
//	  time             varint: the distance from the last value of the block in milliseconds; the first from 0
//	  value            float64, little endian
const magic = "weirhis1"

// maxNameBytes is more than a name has.
const maxNameBytes = 1 << 20

// block is one that is being written.
type block struct {
	content []byte
	values  int
	places  map[Key]int
	steps   []int64 // by place
	time    int64
}

func (b *block) add(t Told) {
	if b.places == nil {
		b.places, b.content = make(map[Key]int), []byte(magic)
	}
	place, known := b.places[t.Key]
	if !known {
		place = len(b.steps)
		b.places[t.Key], b.steps = place, append(b.steps, 0)
	}
	b.content = binary.AppendUvarint(b.content, uint64(place))
	if !known {
		for _, name := range []string{t.Metric, t.Model, t.Data, t.Digest} {
			b.content = append(binary.AppendUvarint(b.content, uint64(len(name))), name...)
		}
	}
	// Differences may overflow: reading turns them back in the same way.
	b.content = binary.AppendVarint(b.content, t.Step-b.steps[place])
	b.content = binary.AppendVarint(b.content, t.Time-b.time)
	b.content = binary.LittleEndian.AppendUint64(b.content, math.Float64bits(t.Value.Value))
	b.steps[place], b.time = t.Step, t.Time
	b.values++
}

var errDamaged = errors.New("the metric history block is damaged")

// read calls f for each value of a block.
func read(content []byte, f func(Told)) error {
	if len(content) < len(magic) || string(content[:len(magic)]) != magic {
		return fmt.Errorf("%w or was written by a newer release", errDamaged)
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
	varint := func() int64 {
		x, n := binary.Varint(content)
		if n <= 0 {
			ok = false
			return 0
		}
		content = content[n:]
		return x
	}
	for len(content) > 0 {
		place := uvarint()
		if place > uint64(len(keys)) {
			return errDamaged
		}
		if place == uint64(len(keys)) {
			var key Key
			for _, name := range []*string{&key.Metric, &key.Model, &key.Data, &key.Digest} {
				length := uvarint()
				if !ok || length > maxNameBytes || length > uint64(len(content)) {
					return errDamaged
				}
				*name, content = string(content[:length]), content[length:]
			}
			keys, steps = append(keys, key), append(steps, 0)
		}
		steps[place] += varint()
		time += varint()
		if !ok || len(content) < 8 {
			return errDamaged
		}
		f(Told{keys[place], Value{steps[place], time, math.Float64frombits(binary.LittleEndian.Uint64(content))}})
		content = content[8:]
	}
	return nil
}
