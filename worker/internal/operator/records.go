package operator

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

// resolveRecords is like resolve, but also accepts a directory with one record per file; see source.Files.Records.
func (step Step) resolveRecords(ctx context.Context, data, label string, p dataloader.Preparation) ([]dataloader.File, error) {
	if data == "" || isDataset(data) || p.Format != "" {
		return step.resolve(ctx, data, p)
	}
	records, err := step.files().Records(ctx, data, label)
	if err != nil {
		return nil, fmt.Errorf("data: %w", err)
	}
	if len(records.Files) == 0 {
		return step.resolve(ctx, data, p)
	}
	for _, note := range records.Notes {
		step.Notes.Notef("%s", note)
	}
	return records.Files, nil
}

// LocateRecord adds the file and the position of a record to an error with which a program rejected it, and marks the
// error as permanent. index maps a record of the program's batch to the dataset; nil is the identity. Other errors are
// returned unchanged.
func LocateRecord(ctx context.Context, open dataloader.Opener, data dataloader.Dataset, index []int, err error) error {
	rejected, ok := errors.AsType[*model.RecordError](err)
	if !ok {
		return err
	}
	record := rejected.Record
	if record < len(index) {
		record = index[record]
	}
	return Permanent(atRecord(ctx, open, data, record, rejected.Err))
}
