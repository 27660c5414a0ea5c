package dataloader

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
)

// sortFiles returns the files in the order in which their records are numbered.
func sortFiles(files []File, e edition.Edition) ([]File, error) {
	files = slices.Clone(files)
	slices.SortFunc(files, func(a, b File) int {
		if e.Has(edition.NumbersInNames) {
			if order := compareNames(a.Path, b.Path); order != 0 {
				return order
			}
		}
		return cmp.Compare(a.Path, b.Path)
	})
	return joinLabels(files)
}

// commonFormat returns the format of the files, or an error if they differ.
func commonFormat(files []File) (string, error) {
	first, err := files[0].format()
	if err != nil {
		return "", fmt.Errorf("data: %w", err)
	}
	for _, f := range files {
		switch format, err := f.format(); {
		case err != nil:
			return "", fmt.Errorf("data: %w", err)
		case format != first:
			return "", fmt.Errorf("data: %s and %s have different formats", files[0].Path, f.Path)
		}
	}
	return first, nil
}
