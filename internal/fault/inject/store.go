package inject

import (
	"context"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
)

// Store is a blob store that can refuse parts of checkpoints, or lose them.
type Store struct {
	blob.Store
	Faults *fault.Plan
}

// Put writes an object, or does not.
func (s Store) Put(ctx context.Context, key string, content []byte) error {
	return s.try(key, func() error { return s.Store.Put(ctx, key, content) })
}

// Create writes an object if there is none, or does not.
func (s Store) Create(ctx context.Context, key string, content []byte) (created bool, err error) {
	created = true
	err = s.try(key, func() (err error) {
		created, err = s.Store.Create(ctx, key, content)
		return err
	})
	return created && err == nil, err
}

func (s Store) try(key string, write func() error) error {
	if !strings.Contains(key, "/chunks/") {
		return write()
	}
	if err := s.Faults.Err(fault.ChunkWritten, fault.Whenever); err != nil {
		return err
	}
	if s.Faults.Loses(fault.ChunkWritten, fault.Whenever) {
		return nil
	}
	err := write()
	s.Faults.At(fault.ChunkWritten, fault.Whenever)
	return err
}
