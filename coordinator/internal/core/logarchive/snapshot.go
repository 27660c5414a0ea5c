package logarchive

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// writeSnapshot stores the state at head. It holds one part in memory at a time.
func writeSnapshot(ctx context.Context, store blob.Store, head Head, content io.WriterTo) error {
	takenAt := time.Now()
	w := &partWriter{stream: head.stream(), index: head.Index, id: randomID()}
	w.put = func(key string, part []byte) error {
		_, err := head.Key.put(ctx, store, key, part)
		return err
	}
	_, err := content.WriteTo(w)
	if err == nil {
		err = w.flush()
	}
	if err != nil {
		w.discard(ctx, store)
		return fmt.Errorf("write a snapshot: %w", err)
	}
	encoded, err := json.Marshal(manifest{Parts: w.parts, Term: head.Term, Time: takenAt})
	if err != nil {
		return err
	}
	// After an error here the parts stay: the manifest may have been written.
	if err := w.put(w.stream.snapshotKey(w.index, w.id), encoded); err != nil {
		return fmt.Errorf("write a snapshot: %w", err)
	}
	return nil
}

type partWriter struct {
	stream Stream
	index  uint64
	id     string
	put    func(key string, part []byte) error
	buffer []byte
	parts  int
}

func (w *partWriter) Write(p []byte) (written int, err error) {
	for written < len(p) {
		if len(w.buffer) == chunkBytes {
			if err := w.flush(); err != nil {
				return written, err
			}
		}
		n := min(len(p)-written, chunkBytes-len(w.buffer))
		w.buffer = append(w.buffer, p[written:written+n]...)
		written = written + n
	}
	return written, nil
}

func (w *partWriter) flush() error {
	if err := w.put(w.stream.partKey(w.index, w.id, w.parts), w.buffer); err != nil {
		return err
	}
	w.buffer, w.parts = w.buffer[:0], w.parts+1
	return nil
}

// discard deletes the parts of a failed snapshot. Any remaining parts are pruned after later snapshots.
func (w *partWriter) discard(ctx context.Context, store blob.Store) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for n := range w.parts {
		if store.Delete(ctx, w.stream.partKey(w.index, w.id, n)) != nil {
			return
		}
	}
}

// partReader concatenates the parts of a snapshot.
type partReader struct {
	get         func(n int) ([]byte, error)
	next, parts int
	rest        []byte
}

func (r *partReader) Read(p []byte) (n int, err error) {
	for len(r.rest) == 0 {
		if r.next == r.parts {
			return 0, io.EOF
		}
		if r.rest, err = r.get(r.next); err != nil {
			return 0, err
		}
		r.next++
	}
	n = copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// prune deletes what the snapshots of a stream supersede.
func prune(ctx context.Context, store blob.Store, self Stream, deletionTime func(context.Context) (time.Time, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 10*requestTimeout)
	defer cancel()
	listing, err := List(ctx, store)
	if err != nil {
		return err
	}
	now, err := deletionTime(ctx)
	if err != nil {
		return err
	}
	for _, key := range listing.superseded(self, now) {
		if err := store.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}
