package dataloader

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-ml/weir/model"
)

// errEnough stops a scan before the end of the file.
var errEnough = errors.New("enough records")

// Head returns the normalized features and the labels of at most the first n records of a dataset. It stops decoding
// once it has them and, unlike Open, does not verify the remaining files.
func Head(ctx context.Context, open Opener, d Dataset, n int) (model.Batch, error) {
	b, err := newBuilder(d)
	if err != nil {
		return model.Batch{}, err
	}
	bad := &badRecords{allowed: d.BadRecords}
	for _, f := range d.Files {
		_, err := scan(ctx, open, f, d.rules(), b.binder(bad), func(read *block) error {
			if err := b.add(read); err != nil || b.records < n {
				return err
			}
			return errEnough
		})
		if errors.Is(err, errEnough) {
			break
		} else if err != nil {
			return model.Batch{}, err
		}
	}
	n = min(n, b.records)
	head := model.Batch{Rows: n, Features: slices.Clone(b.features.values[:n*len(d.Schema.Features)])}
	if d.Schema.IsNumber() {
		head.Targets = slices.Clone(b.targets.values[:n])
	} else {
		head.Labels = slices.Clone(b.labels.values[:n])
	}
	return head, nil
}
