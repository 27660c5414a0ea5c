package checkpoint_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
)

var errCrash = errors.New("simulated crash")

// crashingStore fails all writes after a set number, to simulate a crash.
type crashingStore struct {
	blob.Store
	writesLeft atomic.Int64
}

func (s *crashingStore) Put(ctx context.Context, key string, content []byte) error {
	if s.writesLeft.Add(-1) < 0 {
		return errCrash
	}
	return s.Store.Put(ctx, key, content)
}

func (s *crashingStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if s.writesLeft.Add(-1) < 0 {
		return false, errCrash
	}
	return s.Store.Create(ctx, key, content)
}

// Wherever a crash occurs, any listed checkpoint is complete, and a retry succeeds.
func TestCheckpointIsAtomicUnderCrashes(t *testing.T) {
	states := partitions(1000, 10)
	attempt := func(store blob.Store) error {
		m := checkpoint.Manifest{Training: training, Lineage: states[0].Lineage, Version: states[0].Version, ModelDigest: modelDigest}
		for _, state := range states {
			part, err := checkpoint.WritePart(t.Context(), store, state, "")
			if err != nil {
				return err
			}
			m.Parts = append(m.Parts, part)
		}
		_, err := checkpoint.Commit(t.Context(), store, m)
		return err
	}
	const writes = 2 + 2 + 1 // a chunk for each slot of both partitions, and the manifest
	for crashAfter := range int64(writes + 1) {
		store := &crashingStore{Store: openMemory(t)}
		store.writesLeft.Store(crashAfter)
		err := attempt(store)
		if crashed := crashAfter < writes; crashed != errors.Is(err, errCrash) || (!crashed && err != nil) {
			t.Fatalf("crash after %d writes: %v", crashAfter, err)
		}
		manifests, listErr := checkpoint.List(t.Context(), store, "checkpoints/")
		if listErr != nil || (len(manifests) == 1) != (err == nil) {
			t.Fatalf("crash after %d writes: %d checkpoints are listed, %v", crashAfter, len(manifests), listErr)
		}
		if err := attempt(store.Store); err != nil {
			t.Fatalf("retry following a crash after %d writes: %v", crashAfter, err)
		}
		manifests, err = checkpoint.List(t.Context(), store, "checkpoints/")
		if err != nil || len(manifests) != 1 {
			t.Fatalf("after the retry %d checkpoints are listed, %v", len(manifests), err)
		}
		if err := manifests[0].Verify(t.Context(), store); err != nil {
			t.Error(err)
		}
	}
}
