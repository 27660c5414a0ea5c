package modelspec

import (
	"context"
	"fmt"
	"io"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
)

// Start reads ranges of a model's initial parameters in one pass, so that a server holds only its own.
type Start struct {
	content    io.ReadCloser
	next, size int // in values
}

// OpenStart opens the initial parameters. The caller must close them.
func OpenStart(ctx context.Context, store blob.Store, l *model.Layout) (*Start, error) {
	content, bytes, err := blob.Stream(ctx, store, l.Start, maxStartBytes)
	if err != nil {
		return nil, fmt.Errorf("read the model's initial parameters: %w", err)
	}
	s := &Start{content: content}
	for _, t := range l.Tensors {
		s.size += t.Size()
	}
	if bytes != 4*int64(s.size) {
		s.Close()
		return nil, fmt.Errorf("initial parameter size mismatch: the model definition requires %d bytes, got %d", 4*s.size, bytes)
	}
	return s, nil
}

// Read fills dst from offset first of the flat vector, which must not precede the end of the last range. It leaves out the
// reserved values that follow the tensors.
func (s *Start) Read(dst []float32, first int) error {
	if first >= s.size {
		return nil
	}
	dst = dst[:min(len(dst), s.size-first)]
	_, err := io.CopyN(io.Discard, s.content, 4*int64(first-s.next))
	if err == nil {
		_, err = io.ReadFull(s.content, raw.Bytes(dst))
	}
	if err != nil {
		return fmt.Errorf("read the model's initial parameters: %w", err)
	}
	s.next = first + len(dst)
	return nil
}

// Close releases the object.
func (s *Start) Close() { _ = s.content.Close() } // It was only read.
