// Package records prints the records of a dataset as a model receives them. The recorder compiles it within the source of
// each release, so it uses only what the first release has, and reaches later fields by reflection.
package records

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

// Read opens the dataset with the given description, and returns a line for each record. It finds the dataset's files in
// the directory by their digests.
func Read(ctx context.Context, description []byte, directory string) ([]string, error) {
	var dataset dataloader.Dataset
	if err := json.Unmarshal(description, &dataset); err != nil {
		return nil, err
	}
	contents, err := contentsByDigest(os.DirFS(directory))
	if err != nil {
		return nil, err
	}
	open := func(_ context.Context, path string) (dataloader.Input, error) {
		for _, file := range dataset.Files {
			if content, exists := contents[file.SHA256]; exists && file.Path == path {
				return input{bytes.NewReader(content)}, nil
			}
		}
		return nil, fmt.Errorf("%s: no file in %s has the recorded digest; restore the file", path, directory)
	}
	table, err := dataloader.Open(ctx, open, dataset)
	if err != nil {
		return nil, err
	}
	lines := make([]string, table.Records())
	for i := range lines {
		var batch model.Batch
		table.Batch([]int{i}, &batch)
		lines[i] = describe(batch, table.Keys())
	}
	return lines, nil
}

type input struct{ *bytes.Reader }

func (input) Close() error { return nil }

func contentsByDigest(files fs.FS) (map[string][]byte, error) {
	contents := make(map[string][]byte)
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, name)
		contents[fmt.Sprintf("%x", sha256.Sum256(content))] = content
		return err
	})
	return contents, err
}

// describe prints a batch of one record. It has the keys of the categories instead of their positions in the table.
func describe(batch model.Batch, keys []uint64) string {
	var categories []uint64
	for _, position := range batch.Categories {
		categories = append(categories, keys[position])
	}
	parts := []string{fmt.Sprintf("Categories=%x", categories)}
	for _, name := range []string{"Bags", "ListWeights", "Features", "Raw", "Labels", "Targets", "Weights", "Groups"} {
		field := reflect.ValueOf(batch).FieldByName(name)
		if !field.IsValid() || field.Len() == 0 {
			continue
		}
		switch values := field.Interface().(type) {
		case []string:
			parts = append(parts, fmt.Sprintf("%s=%q", name, values))
		case []float32:
			if !strings.HasSuffix(name, "Weights") || slices.Min(values) != 1 || slices.Max(values) != 1 { // Weights of 1 are optional.
				parts = append(parts, fmt.Sprintf("%s=%v", name, values))
			}
		default:
			parts = append(parts, fmt.Sprintf("%s=%v", name, values))
		}
	}
	return strings.Join(parts, " ")
}
