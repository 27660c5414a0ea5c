package reader

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// WithRemedy adds what a user can do to an error that wraps a *checkpoint.ChunkError. A running job needs none, because it
// falls back to an earlier checkpoint.
func WithRemedy(err error) error {
	if chunk, ok := errors.AsType[*checkpoint.ChunkError](err); ok && !errors.As(err, new(*blob.LostError)) {
		return fmt.Errorf("%w; %s", err, blob.Remedy(chunk.Key))
	}
	return err
}

// Suspect records that a checkpoint seems to be damaged, so that the step cache no longer offers it.
func Suspect(ctx context.Context, store blob.Store, manifest string) {
	cas.New(store).Suspect(ctx, cas.Digest([]byte(manifest)))
}

// IsSuspect reports whether Suspect was called.
func IsSuspect(ctx context.Context, store blob.Store, manifest string) (bool, error) {
	return store.Touch(ctx, cas.SuspectPrefix+cas.Digest([]byte(manifest)))
}
