// Package random is a counter-based random number generator: each value depends only on a key and an index. There is no state
// to save, share or advance: any process can draw number 7,000,000 of a stream first, and gets what every other would get.
//
// The generator is Philox4x32-10. Source: Salmon, Moraes, Dror & Shaw 2011, "Parallel Random Numbers: As Easy as 1, 2, 3".
package random

import "github.com/weir-ml/weir/internal/kernel"

// Purpose keeps draws for different ends apart, so that a new use never changes the numbers of an old one. Values are
// part of the result of a run: never renumber them.
type Purpose uint32

// The purposes in use.
const (
	Initialize Purpose = 1  // first values of parameters
	Shuffle    Purpose = 2  // order of records in an epoch
	Split      Purpose = 3  // which records are held back for evaluation
	Dropout    Purpose = 4  // which activations are dropped
	Row        Purpose = 5  // first values of a row of a sparse table
	Round      Purpose = 6  // which gradients are rounded up by a codec
	Synthesis  Purpose = 7  // made-up data
	RoundRow   Purpose = 8  // which values of a row are rounded up
	Sample     Purpose = 9  // which records a transformed table has
	Search     Purpose = 10 // which combinations of settings a loop tries
)

// Key names a sequence of 2^64 draws. Use one key either with [Uint64] or with [Uniform]: both see the same bits.
type Key struct {
	// Seed belongs to the run.
	Seed uint64
	// Purpose is what the numbers are for.
	Purpose Purpose
	// Stream tells sequences of one purpose apart, such as epochs or tensors.
	Stream uint64
}

// Uint64 returns draw number index of the sequence.
func Uint64(k Key, index uint64) uint64 {
	b := kernel.PhiloxBlock(counter(index, k.Stream), k.words())
	return uint64(b[0]) | uint64(b[1])<<32
}

// Uniform sets dst[i] to draw number first+i of the sequence, uniform among the multiples of 2^-23 in [-1, 1). Numbers
// do not depend on where a call begins.
func Uniform(dst []float32, k Key, first uint64) {
	if len(dst) == 0 {
		return
	}
	key, block := k.words(), first/4
	edge := func(skip uint64) { // a part of a block
		var whole [4]float32
		kernel.Philox(whole[:], block, k.Stream, key)
		dst = dst[copy(dst, whole[skip:]):]
		block++
	}
	if first%4 != 0 {
		edge(first % 4)
	}
	whole := len(dst) &^ 3
	kernel.Philox(dst[:whole], block, k.Stream, key)
	dst, block = dst[whole:], block+uint64(whole/4)
	if len(dst) > 0 {
		edge(0)
	}
}

// words derives the generator's key. Philox takes 64 bits and the seed fills them, so the purpose goes in as the counter
// of one extra block, whose stream no sequence can meet except by chance.
func (k Key) words() [2]uint32 {
	b := kernel.PhiloxBlock([4]uint32{uint32(k.Purpose)}, [2]uint32{uint32(k.Seed), uint32(k.Seed >> 32)})
	return [2]uint32{b[0], b[1]}
}

func counter(block, stream uint64) [4]uint32 {
	return [4]uint32{uint32(block), uint32(block >> 32), uint32(stream), uint32(stream >> 32)}
}
