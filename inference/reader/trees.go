package reader

import (
	"context"
	"fmt"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/treelog"
)

// readTrees is Read for a model of trees. Only the last checkpoint of a job has the forest: the others hold splits of
// bins, which mean nothing without the training data.
func readTrees(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model) error {
	table := make(map[uint64][treelog.Width]float32)
	for i := range manifest.Parts {
		part, err := manifest.Table(ctx, store, 0, i)
		if err != nil {
			return err
		}
		if part.Rows > 0 && part.Width != treelog.Width {
			return fmt.Errorf("checkpoint %s holds no trees: %w", manifest.Key(), checkpoint.ErrDamaged)
		}
		for rows, err := range manifest.Source(ctx, store, part) {
			if err != nil {
				return err
			}
			for j, key := range rows.Keys {
				table[key] = [treelog.Width]float32(rows.Row(j))
			}
		}
	}
	source := treelog.Source(func(keys []uint64, values []float32) error {
		for i, key := range keys {
			*(*[treelog.Width]float32)(values[i*treelog.Width:]) = table[key]
		}
		return nil
	})
	head, err := source.Head()
	if err == nil && head.ModelBytes == 0 {
		const format = "the checkpoint of step %d holds unfinished trees, which cannot predict; use the last checkpoint, or the exported model"
		return &NotFoundError{fmt.Sprintf(format, manifest.Version)}
	}
	var encoded []byte
	if err == nil {
		encoded, err = source.Model(head)
	}
	if err == nil {
		err = b.TakeTrees(m, encoded)
	}
	if err != nil {
		return fmt.Errorf("checkpoint %s: %w: %w", manifest.Key(), err, checkpoint.ErrDamaged)
	}
	return nil
}
