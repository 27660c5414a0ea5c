// Package lz4page decompresses the LZ4 pages of Parquet files. The codec of parquet-go v0.32 cannot be used: it returns
// zeros for pages that compress poorly, never returns for damaged ones, and lacks the Hadoop framing.
package lz4page

import (
	"encoding/binary"
	"errors"

	"github.com/pierrec/lz4/v4"
)

// maxRatio is the most that LZ4 can expand its input.
const maxRatio = 255

var errCorrupt = errors.New("a page is damaged: the LZ4-decompressed size does not match the page header")

// Decode returns the size bytes of a page. framed is for the deprecated codec LZ4: Hadoop prefixes each block with its
// sizes, while old versions of Arrow wrote one bare block under the same name, as LZ4_RAW does.
func Decode(page []byte, size int, framed bool) ([]byte, error) {
	if size < 0 || size > maxRatio*len(page) {
		return nil, errCorrupt
	}
	dst := make([]byte, size)
	if size == 0 || framed && decodeFrames(page, dst) || decodeBlock(page, dst) {
		return dst, nil
	}
	return nil, errCorrupt
}

func decodeBlock(block, plain []byte) bool {
	n, err := lz4.UncompressBlock(block, plain)
	return err == nil && n == len(plain)
}

// decodeFrames reads frames of a big-endian uncompressed size, a compressed size and a block.
func decodeFrames(page, plain []byte) bool {
	for len(page) >= 8 {
		size, compressedSize := uint64(binary.BigEndian.Uint32(page)), uint64(binary.BigEndian.Uint32(page[4:]))
		if page = page[8:]; size > uint64(len(plain)) || compressedSize > uint64(len(page)) || !decodeBlock(page[:compressedSize], plain[:size]) {
			return false
		}
		page, plain = page[compressedSize:], plain[size:]
	}
	return len(page) == 0 && len(plain) == 0
}
