package cache

import (
	"context"
	"errors"
	"log/slog"
	"syscall"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// maxObjectBytes bounds an object. The largest has a byte for each record of a stratified split.
const maxObjectBytes = 4 << 30

// BlocksIn returns a dataloader.BlockStore below a prefix of a blob store.
func BlocksIn(store blob.Store, prefix string, logger *slog.Logger) dataloader.BlockStore {
	return blockStore{store, prefix, logger}
}

type blockStore struct {
	store  blob.Store
	prefix string
	logger *slog.Logger
}

// Get repeats a failed read with growing pauses, for about two minutes in all, so that a training job outlasts a short outage.
func (s blockStore) Get(ctx context.Context, key string) ([]byte, error) {
	const minPause, maxPause = 100 * time.Millisecond, time.Minute
	for pause := minPause; ; pause *= 2 {
		content, err := s.store.Get(ctx, s.prefix+key, maxObjectBytes)
		switch {
		case errors.Is(err, blob.ErrNotFound), errors.Is(err, syscall.ENOTDIR):
			return nil, nil
		case errors.Is(err, blob.ErrDamaged), errors.Is(err, blob.ErrTooLarge):
			s.logger.Warn("decoded records are damaged; decoding them again", "error", err)
			return nil, nil
		case err == nil, errors.Is(err, blob.ErrRefused), pause > maxPause, ctx.Err() != nil:
			return content, err
		}
		s.logger.Warn("cannot read decoded records; retrying", "error", err)
		if !wait.Sleep(ctx, pause) {
			return nil, context.Cause(ctx)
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

// DeleteAll lets a decoder that has failed free the space of its blocks.
func (s blockStore) DeleteAll(ctx context.Context, prefix string) error {
	return blob.DeleteAll(ctx, s.store, s.prefix+prefix)
}
