package feedback

import (
	"fmt"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"
)

// compress compresses an object for the blob store. It uses the fastest level, because keys are hashes and compress
// poorly.
func compress(content []byte) ([]byte, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, fmt.Errorf("compress: %w", err)
	}
	defer encoder.Close()
	return encoder.EncodeAll(content, nil), nil
}

// decompress decompresses content and unmarshals it into m.
func decompress(content []byte, m proto.Message) error {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxSumsBytes))
	if err != nil {
		return fmt.Errorf("decompress: %w", err)
	}
	defer decoder.Close()
	if content, err = decoder.DecodeAll(content, nil); err != nil {
		return fmt.Errorf("decompress: %w", err)
	}
	return proto.Unmarshal(content, m)
}
