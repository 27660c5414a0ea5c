package cas

import (
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
)

// writerState is a Writer in the middle of its content. What it has flushed is stored, the rest comes along.
type writerState struct {
	Bytes  int64    `json:"bytes"`
	Chunks []string `json:"chunks,omitempty"`
	Hash   []byte   `json:"hash"`
	Buffer []byte   `json:"buffer,omitempty"`
}

// State describes what was written so far, so that another process can go on by Resume.
func (w *Writer) State() ([]byte, error) {
	hash, ok := w.whole.(encoding.BinaryMarshaler)
	if !ok {
		return nil, errors.New("object: the hash state cannot be saved")
	}
	sum, err := hash.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("object: save the hash state: %w", err)
	}
	return json.Marshal(writerState{w.bytes, w.chunks, sum, w.buffer})
}

// Resume returns a Writer that has written what another one had before its State. It fails if a part of that has gone since.
func (s Store) Resume(ctx context.Context, state []byte) (*Writer, error) {
	var saved writerState
	if err := json.Unmarshal(state, &saved); err != nil {
		return nil, fmt.Errorf("object: writer state: %w", err)
	}
	if len(saved.Buffer) > ChunkBytes || saved.Bytes != int64(len(saved.Chunks))*ChunkBytes+int64(len(saved.Buffer)) {
		return nil, fmt.Errorf("object: corrupt upload state: the total size is %d bytes, but there are %d chunks and %d buffered bytes", saved.Bytes, len(saved.Chunks), len(saved.Buffer))
	}
	missing, err := s.Missing(ctx, saved.Chunks)
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("object: %d of %d chunks are missing", len(missing), len(saved.Chunks))
	}
	w := s.Writer(ctx)
	hash, ok := w.whole.(encoding.BinaryUnmarshaler)
	if !ok {
		return nil, errors.New("object: the hash state cannot be restored")
	}
	if err := hash.UnmarshalBinary(saved.Hash); err != nil {
		return nil, fmt.Errorf("object: restore the hash state: %w", err)
	}
	w.bytes, w.chunks, w.buffer = saved.Bytes, saved.Chunks, saved.Buffer
	return w, nil
}
