package dataloader

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Stream marks a Dataset that grows. The dataset itself has only the file that fixed its schema; a training job reads
// the source instead. See package dataloader/stream.
type Stream struct {
	Source string `json:"source"`
	// Window is the number of records that are shuffled together; 0 keeps the order of the files.
	Window int         `json:"window,omitempty"`
	Read   ReadOptions `json:"read,omitzero"`
	// Format is the format of files whose names do not indicate a format. If Format is empty, such files are not read.
	Format string `json:"format,omitempty"`
}

// HashRecords decodes a file with the schema of d, and returns its numbers of valid and invalid records. If it succeeds, Open
// accepts the file. It allows d.BadRecords invalid records, and passes a hash of each valid one to visit. The hash covers the values that the
// schema reads, so it does not depend on the file's format or on the order of its columns. If the schema has raw columns,
// which are not decoded, visit is not called.
func (d Dataset) HashRecords(ctx context.Context, open Opener, f File, visit func(hash uint64)) (valid, invalid int, err error) {
	d.Files, d.Selection, d.Records = []File{f}, nil, 0
	b, err := newBuilder(d)
	if err != nil {
		return 0, 0, err
	}
	bad := &tabular.BadRecords{Allowed: d.BadRecords}
	_, err = scan(ctx, open, f, d.rules(), b.binder(bad), func(block *tabular.Block) error {
		valid += block.Rows
		if len(d.Schema.Raw) == 0 {
			block.Hash(visit)
		}
		b.features.values, b.labels.values, b.targets.values = b.features.values[:0], b.labels.values[:0], b.targets.values[:0]
		return b.addNumbers(block) // Normalization can overflow.
	})
	return valid, bad.Count, err
}

// SortNames sorts paths in the order in which a dataset reads them.
func SortNames(paths []string) { slices.SortStableFunc(paths, compareNames) }
