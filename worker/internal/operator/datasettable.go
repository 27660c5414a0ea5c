package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// isDataset reports whether the value of a table setting is a dataset from a split, encoded as JSON, rather than a file
// name.
func isDataset(value string) bool { return strings.HasPrefix(value, `{"`) }

var errDatasetOptions = errors.New("data: a dataset is read with the options of its split; remove 'header' and 'read'")

// decodeDataset decodes a value for which isDataset holds. p has the step's options for reading it.
func decodeDataset(value string, p dataloader.Preparation) (data dataloader.Dataset, err error) {
	if err := json.Unmarshal([]byte(value), &data); err != nil || len(data.Files) == 0 {
		return data, fmt.Errorf("data: %.100s is neither a file nor a dataset", value)
	}
	if p.Header != nil || p.ReadOptions != (dataloader.ReadOptions{}) {
		return data, errDatasetOptions
	}
	return data, nil
}

// storeDataset writes the records of a dataset to the blob store, and returns the path of that table.
func (step Step) storeDataset(ctx context.Context, value string, p dataloader.Preparation) (string, error) {
	data, err := decodeDataset(value, p)
	if err != nil {
		return "", err
	}
	file := cas.File{Name: "dataset" + extensionFor(data.Format)}
	writer := cas.New(step.Store).Writer(ctx)
	if err := data.WriteTable(ctx, step.files().Of(data), file.Name, writer); err != nil {
		return "", fmt.Errorf("data: %w", err)
	}
	ref, err := writer.Close()
	file.Digest = ref.Digest
	return source.PathOf(file), err
}

// extensionFor returns the file extension for a copy of a table in the given format.
func extensionFor(format string) string {
	if format == "parquet" || format == "jsonl" { // CSV would lose their types.
		return "." + format
	}
	return ".csv"
}
