package modelspec

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
)

// Start reads ranges of a model's initial parameters in one pass, so that a server holds only its own ranges in memory.
type Start struct {
	open    func(key string) (io.ReadCloser, int64, error)
	objects []startObject // the objects that are not yet read to their end
	content io.ReadCloser // the content of the first object, or nil
	next    int           // the offset that content has reached
}

// startObject holds a range of the initial parameters: either the whole model or one stage.
type startObject struct {
	model.Stage
	key string
}

func startObjects(l *model.Layout) (objects []startObject) {
	for i, stage := range l.StageRanges() {
		objects = append(objects, startObject{stage, fmt.Sprint(l.Start, "-", i)})
	}
	if objects == nil {
		objects = []startObject{{key: l.Start}}
		for _, t := range l.Tensors {
			objects[0].End += t.Size()
		}
	}
	return objects
}

// WriteStages is WriteStart for a pipeline. It stores the values that a function returns for each stage.
func WriteStages(ctx context.Context, store blob.Store, key string, l *model.Layout, values func(stage int) ([]float32, error)) error {
	l.Start = key + "/" + rand.Text() // The name only distinguishes the values of workers that race.
	for i, object := range startObjects(l) {
		start, err := values(i)
		if err != nil {
			return err
		}
		if _, err := store.Create(ctx, object.key, raw.Bytes(start)); err != nil {
			return fmt.Errorf("store the model's initial parameters: %w", err)
		}
	}
	return nil
}

// OpenStart opens the initial parameters. The caller must close them.
func OpenStart(ctx context.Context, store blob.Store, l *model.Layout) (*Start, error) {
	s := &Start{objects: startObjects(l), open: func(key string) (io.ReadCloser, int64, error) { return blob.Stream(ctx, store, key, maxStartBytes) }}
	if err := s.openFirst(); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Start) openFirst() error {
	object := s.objects[0]
	content, bytes, err := s.open(object.key)
	if err != nil {
		return fmt.Errorf("read the model's initial parameters: %w", err)
	}
	s.content, s.next = content, object.First
	if want := 4 * int64(object.End-object.First); bytes != want {
		s.Close()
		return fmt.Errorf("initial parameter size mismatch: the model definition requires %d bytes, got %d", want, bytes)
	}
	return nil
}

// Read fills dst from offset first of the flat vector, which must not precede the end of the last range. It leaves out the
// reserved values that follow the tensors.
func (s *Start) Read(dst []float32, first int) error {
	for len(dst) > 0 && len(s.objects) > 0 {
		end := s.objects[0].End
		if first >= end {
			if err := s.Verify(); err != nil {
				return err
			}
			s.Close()
			s.objects = s.objects[1:]
			continue
		}
		if s.content == nil {
			if err := s.openFirst(); err != nil {
				return err
			}
		}
		n := min(len(dst), end-first)
		_, err := io.CopyN(io.Discard, s.content, 4*int64(first-s.next))
		if err == nil {
			_, err = io.ReadFull(s.content, raw.Bytes(dst[:n]))
		}
		if err != nil {
			return fmt.Errorf("read the model's initial parameters: %w", err)
		}
		dst, first, s.next = dst[n:], first+n, first+n
	}
	return nil
}

// Verify reads the rest of the current object, because only that checks the values which Read has returned.
func (s *Start) Verify() error {
	if s.content == nil {
		return nil
	}
	if _, err := io.Copy(io.Discard, s.content); err != nil {
		return fmt.Errorf("read the model's initial parameters: %w", err)
	}
	return nil
}

// Close releases the object.
func (s *Start) Close() {
	if s.content != nil {
		_ = s.content.Close() // It was only read.
		s.content = nil
	}
}
