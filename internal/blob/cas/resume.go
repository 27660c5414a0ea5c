package cas

import (
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
)

// writerState is the serialized form of an unfinished Writer. Flushed chunks are in the store; the rest of the data is
// in Buffer.
type writerState struct {
	Bytes  int64    `json:"bytes"`
	Chunks []string `json:"chunks,omitempty"`
	Hash   []byte   `json:"hash"`
	Buffer []byte   `json:"buffer,omitempty"`
}

// State serializes the Writer's progress, so that another process can continue with Resume.
func (w *Writer) State() ([]byte, error) {
	hash, ok := w.hasher.(encoding.BinaryMarshaler)
	if !ok {
		return nil, errors.New("object: the hash state cannot be saved")
	}
	sum, err := hash.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("object: save the hash state: %w", err)
	}
	return json.Marshal(writerState{w.bytes, w.chunks, sum, w.buffer})
}

// Resume returns a Writer that continues from a saved State. It fails if any chunk has been deleted since.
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
	hash, ok := w.hasher.(encoding.BinaryUnmarshaler)
	if !ok {
		return nil, errors.New("object: the hash state cannot be restored")
	}
	if err := hash.UnmarshalBinary(saved.Hash); err != nil {
		return nil, fmt.Errorf("object: restore the hash state: %w", err)
	}
	w.bytes, w.chunks, w.buffer = saved.Bytes, saved.Chunks, saved.Buffer
	return w, nil
}
