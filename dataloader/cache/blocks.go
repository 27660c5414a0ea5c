package cache

import (
	"context"
	"errors"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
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

// Get repeats a failed read with growing pauses, for about two minutes in all, so that a training job outlasts a short outage.
func (s blockStore) Get(ctx context.Context, key string) ([]byte, error) {
	const minPause, maxPause = 100 * time.Millisecond, time.Minute
	for pause := minPause; ; pause *= 2 {
		content, err := s.store.Get(ctx, s.prefix+key, maxObjectBytes)
		if blob.IsLost(err) || errors.Is(err, blob.ErrTooLarge) {
			return nil, nil
		}
		if err == nil || errors.Is(err, blob.ErrRefused) || pause > maxPause || !wait.Sleep(ctx, pause) {
			return content, err
		}
	}
}

// Put skips the sync, because a reader detects what a crash has damaged, and decodes it again.
func (s blockStore) Put(ctx context.Context, key string, content []byte) error {
	return s.store.PutUnsynced(ctx, s.prefix+key, content)
}

func (s blockStore) Touch(ctx context.Context, key string) (bool, error) {
	return s.store.Touch(ctx, s.prefix+key)
}
