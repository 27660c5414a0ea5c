package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"unsafe"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/checksum"
)

// ChunkError reports a corrupt or missing chunk. It matches ErrDamaged.
type ChunkError struct {
	Key    string
	reason error
}

func (e *ChunkError) Error() string {
	return fmt.Sprintf("%v: chunk %s: %v", ErrDamaged, e.Key, e.reason)
}

// Unwrap returns ErrDamaged and the underlying cause.
func (e *ChunkError) Unwrap() []error { return []error{ErrDamaged, e.reason} }

// Confirm checks a report of corruption by reading a manifest and, unless chunk is empty, one of its chunks. Both are
// given by key. It returns ErrDamaged if either is corrupt or missing.
func Confirm(ctx context.Context, store blob.Store, manifest, chunk string) error {
	m, err := Read(ctx, store, manifest)
	if errors.Is(err, blob.ErrNotFound) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err != nil || chunk == "" {
		return err
	}
	for i := range m.Parts {
		for c, err := range m.chunksOf(ctx, store, i) {
			if err != nil {
				return err
			}
			if c.Key(m.Training) == chunk {
				_, err := readChunk(ctx, store, m.Training, c)
				return err
			}
		}
	}
	return fmt.Errorf("checkpoint: %s has no chunk %s", manifest, chunk)
}

// ChunkKeys returns the keys of the chunks that a manifest refers to, whether or not they exist.
func ChunkKeys(ctx context.Context, store blob.Store, manifest string) (keys []string, err error) {
	m, err := Read(ctx, store, manifest)
	if err != nil {
		return nil, err
	}
	for i := range m.Parts {
		for c, err := range m.chunksOf(ctx, store, i) {
			if err != nil {
				return nil, err
			}
			keys = append(keys, c.Key(m.Training))
		}
	}
	return keys, nil
}

// readChunk returns the decompressed content of a chunk, or ErrDamaged if it fails verification.
func readChunk(ctx context.Context, store blob.Store, training string, chunk Chunk) (raw []byte, err error) {
	d := newDecoders(1)
	defer d.close()
	err = d.load(ctx, store, training, chunkRead{chunk: chunk, consume: func(content []byte) { raw = content }}) // No other chunk overwrites it.
	return raw, err
}

// decoders is a pool that bounds how many chunks are decoded at once, while many more wait for the store.
type decoders chan *chunkDecoder

func newDecoders(n int) decoders {
	d := make(decoders, n)
	for range n {
		d <- new(chunkDecoder)
	}
	return d
}

// close releases the decoders once all calls of load have returned.
func (d decoders) close() {
	for range cap(d) {
		if r := <-d; r.decoder != nil {
			r.decoder.Close()
		}
	}
}

// load reads and verifies a chunk, and delivers it to its destination. It is safe for concurrent use.
func (d decoders) load(ctx context.Context, store blob.Store, training string, req chunkRead) error {
	key := req.chunk.Key(training)
	content, err := getChunk(ctx, store, key, req.chunk)
	if err != nil {
		return err
	}
	defer blob.Recycle(content)
	r := <-d
	defer func() { d <- r }()
	raw, err := r.decode(key, content, req.chunk, req.dst)
	if err == nil && req.consume != nil {
		req.consume(raw)
	}
	return err
}

// getChunk returns a chunk as it is stored.
func getChunk(ctx context.Context, store blob.Store, key string, chunk Chunk) ([]byte, error) {
	content, err := store.Get(ctx, key, int64(chunk.Bytes)+maxOverhead)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, &ChunkError{key, errors.New("it is missing")}
	}
	if errors.Is(err, blob.ErrDamaged) {
		return nil, &ChunkError{key, checksum.ErrMismatch}
	}
	if errors.Is(err, blob.ErrTooLarge) {
		return nil, &ChunkError{key, err}
	}
	return content, err
}

// chunkDecoder decodes one chunk at a time, reusing its memory.
type chunkDecoder struct {
	decoder *zstd.Decoder
	raw     []byte
}

// decode returns the verified, decompressed content of a chunk. It uses dst, which must be large enough, or, if dst is
// nil, an internal buffer that is valid until the next call.
func (r *chunkDecoder) decode(key string, content []byte, chunk Chunk, dst []byte) (raw []byte, err error) {
	if r.decoder == nil {
		if r.decoder, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(chunkBytes)); err != nil {
			return nil, err
		}
	}
	target := dst
	if target == nil {
		if cap(r.raw) < chunk.Bytes {
			r.raw = make([]byte, chunk.Bytes)
		}
		target = r.raw[:chunk.Bytes]
	}
	raw, err = r.decoder.DecodeAll(content, target[:0])
	if err != nil {
		return nil, &ChunkError{key, err}
	}
	if got := digest(raw); got != chunk.SHA256 || len(raw) != chunk.Bytes { // The size in the manifest may be the corrupt part.
		return nil, &ChunkError{key, fmt.Errorf("content mismatch: expected %d bytes, got %d bytes with digest %s", chunk.Bytes, len(raw), got)}
	}
	if dst != nil && unsafe.SliceData(raw) != unsafe.SliceData(dst) {
		copy(dst, raw) // The decoder reallocated because it did not know the size in advance.
		raw = dst
	}
	return raw, nil
}
