package wire

import (
	"bytes"
	"testing"
)

func TestFencesAreOrderedByIncarnationFirst(t *testing.T) {
	ascending := []Fence{{0, 0}, {0, 9}, {1, 3}, {1, 4}, {2, 0}}
	for i, f := range ascending {
		for j, g := range ascending {
			if f.Less(g) != (i < j) {
				t.Errorf("%v < %v is %v", f, g, f.Less(g))
			}
		}
	}
}

func TestBytesAreLittleEndian(t *testing.T) {
	if got := Bytes([]float32{1, -2}); !bytes.Equal(got, []byte{0, 0, 0x80, 0x3f, 0, 0, 0, 0xc0}) {
		t.Errorf("1 and -2 are % x", got)
	}
}
