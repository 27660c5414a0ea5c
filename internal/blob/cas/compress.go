package cas

import (
	"encoding/json"

	"github.com/klauspost/compress/zstd"
)

const (
	// A chunk of at least minSampledBytes is compressed only if some evenly spaced pieces of it shrink. Trained weights do not.
	minSampledBytes           = 512 << 10
	samplePieces, sampleBytes = 4, 16 << 10
	// leafHeaderBytes bounds the header line of an object without chunks and dependencies.
	leafHeaderBytes = 64
)

// encodeLeaf returns the header and the stored content of an unchunked object.
func encodeLeaf(content []byte) (header, []byte, error) {
	h := header{Bytes: int64(len(content))}
	if len(content) >= minSampledBytes {
		if packed, err := compress(sample(content)); packed == nil {
			return h, content, err
		}
	}
	packed, err := compress(content)
	if packed == nil {
		return h, content, err
	}
	h.Codec = "zstd"
	return h, packed, err
}

// encodeInPlace returns the blob of the content that follows the first leafHeaderBytes of buffer, which it overwrites.
func encodeInPlace(buffer []byte) ([]byte, error) {
	h, stored, err := encodeLeaf(buffer[leafHeaderBytes:])
	if h.Codec != "" {
		buffer = append(buffer[:leafHeaderBytes], stored...)
	}
	line, _ := json.Marshal(h) // A header always encodes.
	buffer = buffer[leafHeaderBytes-len(line)-1:]
	copy(buffer, append(line, '\n'))
	return buffer, err
}

func sample(content []byte) []byte {
	pieces := make([]byte, 0, samplePieces*sampleBytes)
	for i := range samplePieces {
		start := i * (len(content) - sampleBytes) / (samplePieces - 1)
		pieces = append(pieces, content[start:start+sampleBytes]...)
	}
	return pieces
}

// compress compresses a chunk, or returns nil if that saves less than an eighth. Each call creates a new encoder, because a
// shared one pools its state in channels, and channels created in one synctest bubble cannot be used in another.
func compress(content []byte) ([]byte, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(ChunkBytes), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	packed := encoder.EncodeAll(content, make([]byte, 0, len(content)))
	if err := encoder.Close(); err != nil || len(packed) >= len(content)-len(content)/8 {
		return nil, err
	}
	return packed, nil
}

func decompress(compressed []byte, size int64) ([]byte, error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(ChunkBytes))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decoder.DecodeAll(compressed, make([]byte, 0, size))
}
