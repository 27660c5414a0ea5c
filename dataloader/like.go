package dataloader

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/model"
)

// DescribeLike returns a dataset of all records in files, using the schema of a trained model. The files need not be
// part of the model's split. It reads them once to count the records, and fails on any record that the model could not
// accept.
func DescribeLike(ctx context.Context, open Opener, files []File, schema model.Schema) (Dataset, error) {
	if len(files) == 0 {
		return Dataset{}, errors.New("data: no files to read")
	}
	files, err := sortFiles(files, schema.Edition)
	if err != nil {
		return Dataset{}, err
	}
	d := Dataset{Files: files, Schema: schema}
	if d.Format, err = commonFormat(files); err != nil {
		return Dataset{}, err
	}
	b, err := newBuilder(d)
	if err != nil {
		return Dataset{}, err
	}
	count := func(read *block) error { d.Records += read.rows; return nil }
	for i, f := range files {
		if files[i], err = scan(ctx, open, f, d.rules(), b.binder(&badRecords{}), count); err != nil {
			return Dataset{}, fmt.Errorf("read the data with the model's schema: %w", err)
		}
	}
	return d, nil
}
