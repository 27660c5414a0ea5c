package kernel

import "math/bits"

// Philox fills dst from consecutive blocks of the Philox4x32-10 generator. Each block yields four values, multiples of
// 2^-23 in [-1, 1). A block's counter is its index, starting at block, followed by stream.
//
// Source: Salmon, Moraes, Dror & Shaw 2011, "Parallel Random Numbers: As Easy as 1, 2, 3".
func Philox(dst []float32, block, stream uint64, key [2]uint32) {
	if len(dst)%4 != 0 {
		panic("kernel: Philox: part of a block")
	}
	philox(dst, block, stream, key[0], key[1])
}

func philoxPortable(dst []float32, block, stream uint64, key0, key1 uint32) {
	for ; len(dst) >= 4; dst, block = dst[4:], block+1 {
		counter := [4]uint32{uint32(block), uint32(block >> 32), uint32(stream), uint32(stream >> 32)}
		for i, word := range PhiloxBlock(counter, [2]uint32{key0, key1}) {
			dst[i] = float32(int32(word)>>8) * 0x1p-23
		}
	}
}

// PhiloxBlock computes one block: ten rounds of two 32×32-bit products, with a Weyl sequence as the key schedule.
func PhiloxBlock(c [4]uint32, key [2]uint32) [4]uint32 {
	const (
		multiplier0, multiplier1 = 0xD2511F53, 0xCD9E8D57
		weyl0, weyl1             = 0x9E3779B9, 0xBB67AE85 // golden ratio, √3 - 1
	)
	for range 10 {
		high0, low0 := bits.Mul32(multiplier0, c[0])
		high1, low1 := bits.Mul32(multiplier1, c[2])
		c = [4]uint32{high1 ^ c[1] ^ key[0], low1, high0 ^ c[3] ^ key[1], low0}
		key[0] += weyl0
		key[1] += weyl1
	}
	return c
}
