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
		if got, err := new(Codec).Decode(nil, page); err != nil || string(got) != "hello, world" {
			t.Errorf("got %q, error %v", got, err)
		}
		if _, err := new(Codec).Decode(nil, page[:len(page)-1]); err == nil {
			t.Error("a truncated page is accepted")
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(frame("hello"))
	f.Fuzz(func(t *testing.T, page []byte) {
		if got, err := new(Codec).Decode(nil, page); err == nil && len(got) > maxRatio*len(page) {
			t.Errorf("got %d bytes from %d", len(got), len(page))
		}
	})
}
