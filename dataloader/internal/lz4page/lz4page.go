// Package lz4page adds Parquet's deprecated codec LZ4 to parquet-go, which has only its successor, LZ4_RAW.
package lz4page

import (
	"encoding/binary"
	"slices"

	rawcodec "github.com/parquet-go/parquet-go/compress/lz4"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"
)

// maxRatio is the most that LZ4 can expand its input.
const maxRatio = 255

// Codec decodes both forms of LZ4: Hadoop prefixes each block with its sizes, while old versions of Arrow wrote one bare
// block, as LZ4_RAW does.
type Codec struct{ rawcodec.Codec }

// CompressionCodec implements compress.Codec.
func (*Codec) CompressionCodec() format.CompressionCodec { return format.Lz4 }

// Decode implements compress.Codec.
func (c *Codec) Decode(dst, page []byte) ([]byte, error) {
	if plain, ok := appendFrames(dst[:0], page); ok {
		return plain, nil
	}
	return c.Codec.Decode(dst, page)
}

// appendFrames decodes frames of a big-endian uncompressed size, a compressed size and a block.
func appendFrames(plain, page []byte) (_ []byte, ok bool) {
	for len(page) >= 8 {
		size, compressedSize := int(binary.BigEndian.Uint32(page)), int(binary.BigEndian.Uint32(page[4:]))
		page = page[8:]
		if compressedSize > len(page) || size > maxRatio*compressedSize {
			return nil, false
		}
		start := len(plain)
		plain = slices.Grow(plain, max(size, 1))[:start+size] // The decoder for amd64 panics if its destination is nil.
		if n, err := lz4.UncompressBlock(page[:compressedSize], plain[start:]); err != nil || n != size {
			return nil, false
		}
		page = page[compressedSize:]
	}
	return plain, len(page) == 0
}
