package stall

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/weir-ml/weir/internal/blob"
)

// Store is the blob store for a command's checkpoints. A command that waits for a commit has not stalled while the
// agent is uploading, or while the store is failing.
type Store struct {
	blob.Store
	pending atomic.Int64 // requests in progress, except for polls
	used    atomic.Bool  // since the last call of Busy
}

// Busy reports whether the store was written to, or has failed, since the last call.
func (s *Store) Busy() bool { return s.used.Swap(false) || s.pending.Load() > 0 }

func (s *Store) begin() (end func()) {
	s.pending.Add(1)
	return func() {
		s.used.Store(true)
		s.pending.Add(-1)
	}
}

func (s *Store) polled(err error) {
	if err != nil && !errors.Is(err, blob.ErrNotFound) {
		s.used.Store(true)
	}
}

// Put implements blob.Store.
func (s *Store) Put(ctx context.Context, key string, content []byte) error {
	defer s.begin()()
	return s.Store.Put(ctx, key, content)
}

// PutUnsynced implements blob.Store.
func (s *Store) PutUnsynced(ctx context.Context, key string, content []byte) error {
	defer s.begin()()
	return s.Store.PutUnsynced(ctx, key, content)
}

// Create implements blob.Store.
func (s *Store) Create(ctx context.Context, key string, content []byte) (bool, error) {
	defer s.begin()()
	return s.Store.Create(ctx, key, content)
}

// Touch implements blob.Store.
func (s *Store) Touch(ctx context.Context, key string) (bool, error) {
	defer s.begin()()
	return s.Store.Touch(ctx, key)
}

// Get implements blob.Store.
func (s *Store) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	content, err := s.Store.Get(ctx, key, limit)
	s.polled(err)
	return content, err
}

// List implements blob.Store.
func (s *Store) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	objects, err := s.Store.List(ctx, prefix)
	s.polled(err)
	return objects, err
}
