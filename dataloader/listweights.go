package dataloader

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/model"
)

// listPass selects what a builder does with the model.Batch.ListWeights of its records.
type listPass uint8

const (
	// keepListWeights stores the weights with the other columns.
	keepListWeights listPass = iota
	// checkListWeights only determines whether the weights are needed. Their number is unknown until the categories are
	// complete, so a table file has no place for them yet.
	checkListWeights
	// onlyListWeights stores nothing else.
	onlyListWeights
)

// addListWeights handles the list weights of a block.
func (b *builder) addListWeights(weights []float32) error {
	if len(weights) > 0 && !b.needsListWeights {
		b.needsListWeights = slices.Contains(weights, 0) || slices.ContainsFunc(b.categoryDefs, model.Category.IsWeighted)
	}
	if b.listPass == checkListWeights {
		return nil
	}
	return b.listWeights.add(weights)
}

// writeListWeights reads the files again, and writes the list weights to a table file. It returns their checksum.
func (b *builder) writeListWeights(ctx context.Context, open Opener, file TableFile, offset int64) (sum uint32, err error) {
	again, err := newBuilder(b.dataset)
	if err != nil {
		return 0, err
	}
	again.listPass = onlyListWeights
	again.listWeights.file = file
	again.listWeights.offset = offset
	if err := again.readFiles(ctx, open); err != nil {
		return 0, err
	}
	err = again.listWeights.flush()
	return again.listWeights.sum, err
}

// resolveCategories returns d.Categories as model.ResolveShared does. It reads the header only if a name is ambiguous.
func (d Description) resolveCategories(ctx context.Context, open Opener) ([]string, error) {
	return model.ResolveShared(d.Categories, func(name string) bool {
		names, err := Source{Files: d.Files, Header: d.Header, Edition: d.Edition}.Names(ctx, open)
		return err != nil || slices.Contains(names, name) // The split reports the error.
	})
}
