package dataloader

import (
	"fmt"
	"math/bits"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// Plan says which records each replica uses in each training step. It is a pure function of its fields, which are all at
// least 1 (Seed may be anything): any process can ask for any step at any time, and there is no position to save.
//
// An epoch has ⌈Records/(Replicas·Batch)⌉ steps and uses every record exactly once, as a rule in an order of its own (D1). Its
// last step is short if the numbers do not divide; what is left is then spread over the replicas as evenly as it goes.
type Plan struct {
	Records  int
	Replicas int
	// Batch is the number of records of one replica in one step.
	Batch  int
	Epochs int
	Seed   uint64
	// InOrder keeps the order of the files instead of one that is drawn for each epoch.
	InOrder bool
	// Chunk, unless it is 0, is how many records that follow each other are also used at about the same time. An epoch then has its
	// chunks in an order of its own, and shuffles the records of windowChunks chunks with each other. So a disk reads a window in
	// large pieces and once.
	Chunk int
	// EarlierEpochs is the number of epochs before a warm start. Shuffling continues after them.
	EarlierEpochs uint64
}

const windowChunks = 1024

// Validate refuses a plan that has no training step.
func (p Plan) Validate() error {
	if min(p.Records, p.Replicas, p.Batch, p.Epochs) < 1 {
		return fmt.Errorf("records, replicas, epochs and batch size must all be at least 1, got %+v", p)
	}
	return nil
}

// Steps is the number of training steps of all epochs.
func (p Plan) Steps() uint64 { return uint64(p.Epochs) * p.stepsPerEpoch() }

// Epoch returns the epoch of training step t, counted from 0.
func (p Plan) Epoch(t uint64) int { return int(t / p.stepsPerEpoch()) }

// Count is the number of records that all replicas use together in training step t. The sum of their gradients is
// divided by it.
func (p Plan) Count(t uint64) int {
	first, end := p.window(t)
	return end - first
}

// Draw returns the records of a replica in training step t, possibly none. It overwrites dst from its beginning and
// makes a longer slice only if dst is too short.
func (p Plan) Draw(dst []int, t uint64, replica int) []int {
	from, to := p.places(t, replica)
	dst = dst[:0]
	if p.InOrder {
		for i := from; i < to; i++ {
			dst = append(dst, i)
		}
		return dst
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

// places returns those in the order of an epoch whose records a replica uses in training step t: [from, to).
func (p Plan) places(t uint64, replica int) (from, to int) {
	first, end := p.window(t)
	count := end - first
	// For a full step this is first + replica·Batch up to first + (replica+1)·Batch.
	return first + count*replica/p.Replicas, first + count*(replica+1)/p.Replicas
}

func (p Plan) shuffleKey(stream uint64) random.Key {
	return random.Key{Seed: p.Seed, Purpose: random.Shuffle, Stream: stream + p.EarlierEpochs}
}

// drawChunks appends the records in the places [from, to) of an epoch that shuffles chunks. Records behind the last whole chunk are in
// its last window.
func (p Plan) drawChunks(dst []int, epoch uint64, from, to int) []int {
	size, whole := windowChunks*p.Chunk, p.Records/p.Chunk
	var chunks permutation
	if whole > 0 {
		chunks = newPermutation(whole, p.shuffleKey(epoch))
	}
	for i := from; i < to; {
		window := i / size
		first := window * size
		end := min(first+size, p.Records)
		order := newPermutation(end-first, p.shuffleKey(epoch|uint64(window+1)<<32)) // An epoch has a number below 2^32.
		for ; i < min(to, end); i++ {
			place := first + order.at(i-first)
			chunk := place / p.Chunk
			if chunk < whole {
				chunk = chunks.at(chunk)
			}
			dst = append(dst, chunk*p.Chunk+place%p.Chunk)
		}
	}
	return dst
}

func (p Plan) stepsPerEpoch() uint64 {
	perStep := p.Replicas * p.Batch
	return uint64((p.Records-1)/perStep + 1)
}

// window returns the places of training step t in the order of its epoch: [first, end).
func (p Plan) window(t uint64) (first, end int) {
	perStep := p.Replicas * p.Batch
	first = int(t%p.stepsPerEpoch()) * perStep
	return first, first + min(perStep, p.Records-first)
}

// permutation is a keyed one-to-one map of [0, n) onto itself that can be asked for any place. It is a Feistel network
// over the smallest power of two that is not below n: two halves of a number in turn change each other. What it maps to n
// or beyond is mapped again until it falls below, which keeps the map one-to-one.
type permutation struct {
	n                  uint64
	lowBits            uint
	lowMask, upperMask uint64
	keys               [feistelRounds]uint64
}

// With fewer bits than these, a network of six rounds prefers some orders. Small data sets walk a little longer instead.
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

// at returns the record in place i.
func (p *permutation) at(i int) int {
	x := uint64(i)
	for {
		upper, low := x>>p.lowBits, x&p.lowMask
		for r := 0; r < feistelRounds; r += 2 {
			upper ^= mix(low^p.keys[r]) & p.upperMask
			low ^= mix(upper^p.keys[r+1]) & p.lowMask
		}
		x = upper<<p.lowBits | low
		if x < p.n {
			return int(x)
		}
	}
}

// mix spreads every bit of x over the whole word: the finalizer of MurmurHash3 (Austin Appleby, public domain).
func mix(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
