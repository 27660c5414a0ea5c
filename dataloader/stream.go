package dataloader

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Stream marks a Dataset that grows. The dataset itself has only the file that fixed its schema; a training job reads
// the source instead. See package internal/stream.
type Stream struct {
	Source string `json:"source"`
	// Window is the number of records that are shuffled together; 0 keeps the order of the files.
	Window int         `json:"window,omitempty"`
	Read   ReadOptions `json:"read,omitzero"`
}

// Check decodes a file with the schema of d, and returns its numbers of valid and invalid records. If it succeeds, Open
// accepts the file. It allows d.BadRecords invalid records.
func (d Dataset) Check(ctx context.Context, open Opener, f File) (valid, invalid int, err error) {
	d.Files, d.Selection, d.Records = []File{f}, nil, 0
	b, err := newBuilder(d)
	if err != nil {
		return 0, 0, err
	}
	bad := &tabular.BadRecords{Allowed: d.BadRecords}
	_, err = scan(ctx, open, f, d.rules(), b.binder(bad), func(block *tabular.Block) error {
		valid += block.Rows
		b.features.values, b.labels.values, b.targets.values = b.features.values[:0], b.labels.values[:0], b.targets.values[:0]
		return b.addNumbers(block) // Normalization can overflow.
	})
	return valid, bad.Count, err
}

// SortNames sorts paths in the order in which a dataset reads them.
func SortNames(paths []string) { slices.SortStableFunc(paths, compareNames) }
