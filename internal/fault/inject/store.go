package inject

import (
	"context"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
)

// Store wraps a blob store and injects failed or lost writes of checkpoint chunks.
type Store struct {
	blob.Store
	Faults *fault.Plan
}

// Put writes an object, unless a fault intercepts the write.
func (s Store) Put(ctx context.Context, key string, content []byte) error {
	return s.writeWithFaults(key, func() error { return s.Store.Put(ctx, key, content) })
}

// Create writes an object if it does not exist, unless a fault intercepts the write.
func (s Store) Create(ctx context.Context, key string, content []byte) (created bool, err error) {
	created = true
	err = s.writeWithFaults(key, func() (err error) {
		created, err = s.Store.Create(ctx, key, content)
		return err
	})
	return created && err == nil, err
}

func (s Store) writeWithFaults(key string, write func() error) error {
	if !strings.Contains(key, "/chunks/") {
		return write()
	}
	if err := s.Faults.Err(fault.ChunkWritten, fault.LatestVersion); err != nil {
		return err
	}
	if s.Faults.Loses(fault.ChunkWritten, fault.LatestVersion) {
		return nil
	}
	err := write()
	s.Faults.At(fault.ChunkWritten, fault.LatestVersion)
	return err
}
