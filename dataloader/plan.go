package dataloader

import (
	"fmt"
	"math/bits"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// Plan determines which records each replica uses in each training step. It is a pure function of its fields, so any
// process can compute any step at any time, and there is no position to checkpoint. Records, Replicas, Batch and Epochs
// must be at least 1.
//
// An epoch has ⌈Records/(Replicas·Batch)⌉ steps and uses every record exactly once, by default in a new random order
// (D1). Its last step may be short; the remaining records are then spread as evenly as possible over the replicas.
type Plan struct {
	Records  int
	Replicas int
	// Batch is the number of records per replica and step.
	Batch  int
	Epochs int
	Seed   uint64
	// InOrder disables shuffling: records are used in file order.
	InOrder bool
	// Chunk, if not 0, enables two-level shuffling with this many consecutive records per chunk. Each epoch permutes
	// the chunks, and then the records within each window of windowChunks chunks. The disk thus reads each window once,
	// in large pieces.
	Chunk int
	// Blocks, if not nil, replaces Chunk: each replica shuffles the records of its own blocks, and so reads no others.
	Blocks *Blocks
	// EarlierEpochs is the number of epochs before a warm start. Shuffling continues after them.
	EarlierEpochs uint64
	// Skips is nil unless the job leaves out steps or records.
	Skips *Skips
}

const windowChunks = 1024

// Validate returns an error if the plan has no training steps.
func (p Plan) Validate() error {
	if min(p.Records, p.Replicas, p.Batch, p.Epochs) < 1 {
		return fmt.Errorf("records, replicas, epochs and batch size must all be at least 1, got %+v", p)
	}
	return nil
}

// Steps returns the total number of training steps in all epochs.
func (p Plan) Steps() uint64 { return p.Skips.remaining(uint64(p.Epochs) * p.stepsPerEpoch()) }

// Epoch returns the epoch of training step t, counted from 0.
func (p Plan) Epoch(t uint64) int { return int(p.Skips.Position(t) / p.stepsPerEpoch()) }

// Count returns the number of records that all replicas together use in training step t. It is the divisor of their
// summed gradients.
func (p Plan) Count(t uint64) int {
	if p.Skips.hasRecords() {
		count := 0
		for replica := range p.Replicas {
			count += len(p.Draw(nil, t, replica))
		}
		return count
	}
	first, end := p.stepRange(t)
	return end - first
}

// Draw returns the indexes of a replica's records in training step t, possibly none. It reuses dst if that is large
// enough.
func (p Plan) Draw(dst []int, t uint64, replica int) []int {
	return p.Skips.without(p.draw(dst, t, replica), t)
}

func (p Plan) draw(dst []int, t uint64, replica int) []int {
	from, to := p.replicaRange(t, replica)
	dst = dst[:0]
	if p.InOrder {
		for i := from; i < to; i++ {
			dst = append(dst, i)
		}
		return dst
	}
	if p.Blocks != nil {
		return p.drawBlocks(dst, t, replica, to-from)
	}
	if p.Chunk > 0 {
		return p.drawChunks(dst, uint64(p.Epoch(t)), from, to)
	}
	order := newPermutation(p.Records, p.shuffleKey(uint64(p.Epoch(t))))
	for i := from; i < to; i++ {
		dst = append(dst, order.at(i))
	}
	return dst
}

// replicaRange returns the positions [from, to), in the epoch's order, that a replica uses in training step t.
func (p Plan) replicaRange(t uint64, replica int) (from, to int) {
	first, end := p.stepRange(t)
	count := end - first
	// For a full step this is first + replica·Batch up to first + (replica+1)·Batch.
	return first + count*replica/p.Replicas, first + count*(replica+1)/p.Replicas
}

func (p Plan) shuffleKey(stream uint64) random.Key {
	return random.Key{Seed: p.Seed, Purpose: random.Shuffle, Stream: stream + p.EarlierEpochs}
}

// drawChunks appends the records at positions [from, to) of an epoch with two-level shuffling. Records after the last
// full chunk are in the last window.
func (p Plan) drawChunks(dst []int, epoch uint64, from, to int) []int {
	size, fullChunks := windowChunks*p.Chunk, p.Records/p.Chunk
	var chunks permutation
	if fullChunks > 0 {
		chunks = newPermutation(fullChunks, p.shuffleKey(epoch))
	}
	for i := from; i < to; {
		window := i / size
		first := window * size
		end := min(first+size, p.Records)
		order := newPermutation(end-first, p.shuffleKey(epoch|uint64(window+1)<<32)) // Epoch numbers are below 2^32.
		for ; i < min(to, end); i++ {
			index := first + order.at(i-first)
			chunk := index / p.Chunk
			if chunk < fullChunks {
				chunk = chunks.at(chunk)
			}
			dst = append(dst, chunk*p.Chunk+index%p.Chunk)
		}
	}
	return dst
}

func (p Plan) stepsPerEpoch() uint64 {
	perStep := p.Replicas * p.Batch
	return uint64((p.Records-1)/perStep + 1)
}

// stepRange returns the positions [first, end) of training step t in the epoch's order.
func (p Plan) stepRange(t uint64) (first, end int) {
	perStep := p.Replicas * p.Batch
	first = int(p.Skips.Position(t)%p.stepsPerEpoch()) * perStep
	return first, first + min(perStep, p.Records-first)
}

// permutation is a keyed bijection on [0, n) with random access. It is a Feistel network over the smallest power of two
// that is at least n. A result outside the range is mapped again until it is inside (cycle walking), which preserves
// the bijection.
type permutation struct {
	n                  uint64
	lowBits            uint
	lowMask, upperMask uint64
	keys               [feistelRounds]uint64
}

// With fewer than minFeistelBits, a six-round network is biased toward some orders. Small datasets cycle-walk longer
// instead.
const (
	feistelRounds  = 6
	minFeistelBits = 8
)

func newPermutation(n int, key random.Key) permutation {
	width := max(uint(bits.Len64(uint64(n)-1)), minFeistelBits)
	low := (width + 1) / 2
	p := permutation{n: uint64(n), lowBits: low, lowMask: 1<<low - 1, upperMask: 1<<(width-low) - 1}
	for i := range p.keys {
		p.keys[i] = random.Uint64(key, uint64(i))
	}
	return p
}

// at returns the element at position i.
func (p *permutation) at(i int) int {
	x := uint64(i)
	for {
		upper, low := x>>p.lowBits, x&p.lowMask
		for r := 0; r < feistelRounds; r += 2 {
			upper ^= random.Murmur(low^p.keys[r]) & p.upperMask
			low ^= random.Murmur(upper^p.keys[r+1]) & p.lowMask
		}
		x = upper<<p.lowBits | low
		if x < p.n {
			return int(x)
		}
	}
}
