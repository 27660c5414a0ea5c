package blob

import (
	"bytes"
	"context"
	"io"
)

// Streamer is a Store that can read an object without holding all of it in memory.
type Streamer interface {
	// Stream implements the function Stream.
	Stream(ctx context.Context, key string, limit int64) (content io.ReadCloser, size int64, err error)
}

// Stream is like Store.Get, but returns a reader, which the caller closes. Memory use is independent of the object's
// size if store is a Streamer. The content is verified only when its last byte is read.
func Stream(ctx context.Context, store Store, key string, limit int64) (content io.ReadCloser, size int64, err error) {
	if streamer, ok := store.(Streamer); ok {
		return streamer.Stream(ctx, key, limit)
	}
	return AsStream(store.Get(ctx, key, limit))
}

// AsStream converts the results of Store.Get to the results of Stream.
func AsStream(content []byte, err error) (io.ReadCloser, int64, error) {
	if err != nil {
		return nil, 0, err
	}
	return io.NopCloser(bytes.NewReader(content)), int64(len(content)), nil
}

// Stream implements Streamer.
func (w *Watched) Stream(ctx context.Context, key string, limit int64) (io.ReadCloser, int64, error) {
	return Stream(ctx, w.Store, key, limit)
}
