package blob

import (
	"context"
	"crypto/rand"
	"errors"
)

// Check verifies that a store is writable and supports conditional writes, by creating the same object twice. Some
// object stores ignore the condition, which would let two leaders overwrite each other's checkpoints.
func Check(ctx context.Context, store Store) error {
	key := "check/" + rand.Text()
	first, err := store.Create(ctx, key, nil)
	if err != nil {
		return err
	}
	second, err := store.Create(ctx, key, nil)
	err = errors.Join(err, store.Delete(ctx, key))
	if err == nil && (!first || second) {
		err = errors.New("blob: the store does not support conditional writes (If-None-Match), which checkpoints need")
	}
	return err
}
