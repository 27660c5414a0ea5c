package runlog

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

// distant is a store whose readers go after so many chunks.
type distant struct {
	blob.Store
	left atomic.Int64
	read atomic.Int64
}

func (s *distant) Get(ctx context.Context, key string, most int64) ([]byte, error) {
	if s.left.Add(-1) < 0 {
		return nil, context.DeadlineExceeded
	}
	s.read.Add(1)
	return s.Store.Get(context.WithoutCancel(ctx), key, most) // A read that was counted must succeed.
}

func TestWhoeverComesBackFindsWhatWasRead(t *testing.T) {
	w := newWritten(t)
	for i := range 20 {
		w.write("R/train/1/worker/0/1", said(i, fmt.Sprint(i)))
	}
	store := &distant{Store: w.store}
	logs := New(store, 1<<20)
	for try := range 4 {
		store.left.Store(6)
		view, err := logs.Look(t.Context(), ended("R"))
		if (err == nil) != (try == 3) {
			t.Fatalf("look %d: %v", try, err)
		}
		if err == nil && (view.Select(nil).Total != 20 || store.read.Load() != 20) {
			t.Errorf("%d lines, of chunks that were read %d times", view.Select(nil).Total, store.read.Load())
		}
	}
}
