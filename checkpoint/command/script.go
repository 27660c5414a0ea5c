package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

const (
	// ScriptDir holds the checkpoint that Weir saves for a reproducible script; see python/weir/reproducible/storage.
	ScriptDir = ".weir"
	// sharesDir has a directory for each rank, its share, which no other rank reads.
	sharesDir = ScriptDir + "/ranks/"
)

// ShareOf returns the directory of a rank's share.
func ShareOf(rank uint32) string { return fmt.Sprint(sharesDir, rank) }

// IsInShare reports whether an entry is the share of some rank, or part of it.
func IsInShare(name string) bool { return strings.HasPrefix(name, sharesDir) }

func (l Location) damagedKey(c *weirv1.Checkpoint) string {
	return fmt.Sprintf("checkpoints/%s/damaged-%d-%d", l.Step, l.Try, c.GetVersion())
}

// MarkDamaged records, for the attempt at p, that a share of a checkpoint is damaged. Other machines cannot notice that.
func MarkDamaged(ctx context.Context, store blob.Store, p Location, c *weirv1.Checkpoint) error {
	return store.Put(ctx, p.damagedKey(c), nil)
}

// IsMarkedDamaged reports whether MarkDamaged was called.
func IsMarkedDamaged(ctx context.Context, store blob.Store, p Location, c *weirv1.Checkpoint) (bool, error) {
	_, err := store.Get(ctx, p.damagedKey(c), 1)
	if errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
