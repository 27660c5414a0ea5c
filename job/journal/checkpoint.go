package journal

import (
	"context"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
)

// NewestCheckpoint returns the checkpoint with the highest training step below limit, or nil. It considers only the
// checkpoints that Weir has saved for a script. The number of a script's own commit need not be a training step.
func NewestCheckpoint(ctx context.Context, store blob.Store, checkpoints []*weirv1.Checkpoint, limit uint64) (newest *weirv1.Checkpoint, err error) {
	for _, c := range checkpoints {
		if c.GetCommittedStep() >= limit || c.GetCommittedStep() <= newest.GetCommittedStep() {
			continue
		}
		tree, err := command.ReadTree(ctx, store, c.GetManifest())
		if err != nil && !command.IsDamage(err) {
			return nil, err
		}
		if _, found := tree.Entries[fmt.Sprintf("%s/step-%d", command.ScriptDir, c.GetCommittedStep())]; found {
			newest = c
		}
	}
	return newest, nil
}
