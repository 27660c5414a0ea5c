// Package random is a counter-based random number generator: each value depends only on a key and an index. There is no
// state to save, share or advance, so any process can compute any element of a stream directly and gets the same value.
//
// The generator is Philox4x32-10. Source: Salmon, Moraes, Dror & Shaw 2011, "Parallel Random Numbers: As Easy as 1, 2,
// 3".
package random

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// Purpose provides domain separation, so that a new use of random numbers never changes the numbers that an existing use
// draws. The values affect the results of runs and must never be renumbered.
type Purpose uint32

// The purposes in use.
const (
	Initialize Purpose = 1  // initial parameter values
	Shuffle    Purpose = 2  // order of records in an epoch
	Split      Purpose = 3  // which records are held out for evaluation
	Dropout    Purpose = 4  // which activations are dropped
	Row        Purpose = 5  // initial values of an embedding row
	Round      Purpose = 6  // stochastic rounding in gradient codecs
	Synthesis  Purpose = 7  // synthetic data
	RoundRow   Purpose = 8  // stochastic rounding of embedding rows
	Sample     Purpose = 9  // record sampling in table transforms
	Search     Purpose = 10 // which hyperparameter combinations a sweep tries
	Evaluate   Purpose = 20 // samples and permutations of an evaluation report

	Negative    Purpose = 30 // which items are sampled as negatives
	ItemDropout Purpose = 31 // which activations of an item tower are dropped
)

// Key identifies a sequence of 2^64 values. Do not use the same key with both [Uint64] and [Uniform], because they read
// the same bits.
type Key struct {
	// Seed is the run's seed.
	Seed uint64
	// Purpose identifies the use of the values.
	Purpose Purpose
	// Stream distinguishes sequences with the same purpose, such as epochs or tensors.
	Stream uint64
}

// Uint64 returns the value at index in the sequence.
func Uint64(k Key, index uint64) uint64 {
	b := kernel.PhiloxBlock(counter(index, k.Stream), k.words())
	return uint64(b[0]) | uint64(b[1])<<32
}

// Uniform sets dst[i] to the value at index first+i in the sequence, uniformly distributed over the multiples of 2^-23
// in [-1, 1). The values do not depend on how a range is split into calls.
func Uniform(dst []float32, k Key, first uint64) {
	if len(dst) == 0 {
		return
	}
	key, block := k.words(), first/4
	fillPartial := func(skip uint64) { // fills a partial block
		var whole [4]float32
		kernel.Philox(whole[:], block, k.Stream, key)
		dst = dst[copy(dst, whole[skip:]):]
		block++
	}
	if first%4 != 0 {
		fillPartial(first % 4)
	}
	whole := len(dst) &^ 3
	kernel.Philox(dst[:whole], block, k.Stream, key)
	dst, block = dst[whole:], block+uint64(whole/4)
	if len(dst) > 0 {
		fillPartial(0)
	}
}

// Normal fills dst with standard normal values. It reads the sequence of [Uniform] from index first, which must be a
// multiple of 4, and uses a varying number of its values. Source: Marsaglia & Bray 1964, the polar method.
func Normal(dst []float32, k Key, first uint64) {
	var uniform [16]float32
	var log [1]float32
	for ; len(dst) > 0; first += uint64(len(uniform)) {
		Uniform(uniform[:], k, first)
		for i := 0; i < len(uniform) && len(dst) > 0; i += 2 {
			x, y := uniform[i], uniform[i+1]
			square := float32(x*x) + float32(y*y)
			if square == 0 || square >= 1 {
				continue
			}
			log[0] = square
			kernel.Log(log[:], log[:])
			factor := float32(math.Sqrt(float64(-2 * log[0] / square)))
			dst = dst[copy(dst, []float32{x * factor, y * factor}):]
		}
	}
}

// words derives the Philox key. The seed already fills its 64 bits, so the purpose is mixed in as the counter of one
// extra block. The resulting streams collide only by chance.
func (k Key) words() [2]uint32 {
	b := kernel.PhiloxBlock([4]uint32{uint32(k.Purpose)}, [2]uint32{uint32(k.Seed), uint32(k.Seed >> 32)})
	return [2]uint32{b[0], b[1]}
}

// Murmur is a bijective hash: the 64-bit finalizer of MurmurHash3 (Austin Appleby, public domain).
func Murmur(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}

// SplitMix is a bijective hash: the finalizer of SplitMix64 (Steele, Lea & Flood 2014).
func SplitMix(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

func counter(block, stream uint64) [4]uint32 {
	return [4]uint32{uint32(block), uint32(block >> 32), uint32(stream), uint32(stream >> 32)}
}
