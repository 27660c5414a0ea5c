package lz4page

import (
	"encoding/binary"
	"testing"
)

// literals returns an LZ4 block that stores a string of fewer than 15 bytes uncompressed.
func literals(text string) []byte { return append([]byte{byte(len(text)) << 4}, text...) }

func frame(text string) []byte {
	sizes := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(len(text))), uint32(len(text)+1))
	return append(sizes, literals(text)...)
}

func TestHadoopFramesAndBareBlocks(t *testing.T) {
	framed := append(frame("hello, "), frame("world")...)
	for _, page := range [][]byte{framed, literals("hello, world")} {
		if got, err := Decode(page, 12, true); err != nil || string(got) != "hello, world" {
			t.Errorf("got %q, error %v", got, err)
		}
		for _, size := range []int{-1, 11, 13, 1 << 30} {
			if _, err := Decode(page, size, true); err == nil {
				t.Errorf("a size of %d is accepted", size)
			}
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(frame("hello"), 5, true)
	f.Fuzz(func(t *testing.T, page []byte, size int, framed bool) {
		if got, err := Decode(page, size, framed); err == nil && len(got) != size {
			t.Errorf("got %d bytes, want %d", len(got), size)
		}
	})
}
