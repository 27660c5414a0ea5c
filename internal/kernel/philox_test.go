package kernel

import (
	"math"
	"slices"
	"testing"
)

// TestPhilox checks the known-answer vectors for philox4x32-10 from the authors' library, Random123
// (tests/kat_vectors).
func TestPhilox(t *testing.T) {
	const ones = math.MaxUint32
	tests := []struct {
		counter [4]uint32
		key     [2]uint32
		want    [4]uint32
	}{
		{want: [4]uint32{0x6627e8d5, 0xe169c58d, 0xbc57ac4c, 0x9b00dbd8}},
		{
			counter: [4]uint32{ones, ones, ones, ones},
			key:     [2]uint32{ones, ones},
			want:    [4]uint32{0x408f276d, 0x41c83b0e, 0xa20bc7c6, 0x6d5451fd},
		},
		{
			counter: [4]uint32{0x243f6a88, 0x85a308d3, 0x13198a2e, 0x03707344},
			key:     [2]uint32{0xa4093822, 0x299f31d0},
			want:    [4]uint32{0xd16cfe09, 0x94fdcceb, 0x5001e420, 0x24126ea1},
		},
	}
	for _, tt := range tests {
		if got := PhiloxBlock(tt.counter, tt.key); got != tt.want {
			t.Errorf("PhiloxBlock(%x, %x) = %x, want %x", tt.counter, tt.key, got, tt.want)
		}
	}
}

func TestPhiloxISAsAgree(t *testing.T) {
	const first, stream = math.MaxUint32 - 10, 1<<40 | 7 // the block index crosses 2^32
	key := [2]uint32{0x9e3779b9, 5}
	for _, isa := range vectorISAs() {
		for n := 0; n <= 200; n += 4 {
			want, got := make([]float32, n+1), make([]float32, n+1)
			philoxPortable(want[:n], first, stream, key[0], key[1])
			useISA(t, isa)
			Philox(got[:n], first, stream, key)
			if !slices.Equal(got, want) {
				t.Fatalf("%s: %d numbers differ from the portable ones at %d", isa, n, firstDifference(got, want))
			}
		}
	}
}
