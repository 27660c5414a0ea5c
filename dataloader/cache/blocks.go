package cache

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
)

// maxObjectBytes bounds a block, or the index of a file.
const maxObjectBytes = 1 << 30

// BlocksIn returns a dataloader.BlockStore below a prefix of a blob store.
func BlocksIn(store blob.Store, prefix string) dataloader.BlockStore {
	return blockStore{store, prefix}
}

type blockStore struct {
	store  blob.Store
	prefix string
}

func (s blockStore) Get(ctx context.Context, key string) ([]byte, error) {
	content, err := s.store.Get(ctx, s.prefix+key, maxObjectBytes)
	if blob.IsLost(err) || errors.Is(err, blob.ErrTooLarge) {
		return nil, nil
	}
	return content, err
}

// Put skips the sync, because a reader detects what a crash has damaged, and decodes it again.
func (s blockStore) Put(ctx context.Context, key string, content []byte) error {
	return s.store.PutUnsynced(ctx, s.prefix+key, content)
}

func (s blockStore) Touch(ctx context.Context, key string) (bool, error) {
	return s.store.Touch(ctx, s.prefix+key)
}
