package runlog

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

// flakyStore fails with a deadline error once a budget of reads is used up.
type flakyStore struct {
	blob.Store
	remaining atomic.Int64
	read      atomic.Int64
}

func (s *flakyStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	if s.remaining.Add(-1) < 0 {
		return nil, context.DeadlineExceeded
	}
	s.read.Add(1)
	return s.Store.Get(context.WithoutCancel(ctx), key, limit) // A read that was counted must succeed.
}

func TestIndexingResumesAfterTimeout(t *testing.T) {
	w := newLogWriter(t)
	for i := range 20 {
		w.write("R/train/1/worker/0/1", lineAt(i, fmt.Sprint(i)))
	}
	store := &flakyStore{Store: w.store}
	logs := New(store, 1<<20)
	for attempt := range 4 {
		store.remaining.Store(6)
		view, err := logs.View(t.Context(), endedSource("R"))
		if (err == nil) != (attempt == 3) {
			t.Fatalf("attempt %d: %v", attempt, err)
		}
		if err == nil && (view.Select(nil).Total != 20 || store.read.Load() != 20) {
			t.Errorf("got %d lines and %d chunk reads, want 20 of each", view.Select(nil).Total, store.read.Load())
		}
	}
}
