package dataloader

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/format/libsvm"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// trainedIndexes returns the range of the features in the LibSVM training files of the model for which files are prepared, or
// nil if that is unknown.
func (p Preparation) trainedIndexes() *model.IndexRange {
	if p.Trained != nil && p.Trained.IgnoresFeatureZero {
		return nil
	}
	return model.IndexesOf(p.Inputs)
}

// ignoresFeatureZero reports whether the training files are LibSVM with a feature 0 that the model does not use.
func (s *splitter) ignoresFeatureZero() bool {
	return s.format == formatLibSVM && slices.Contains(s.discovered, "f0") && !slices.Contains(s.features, "f0")
}

// requireIndexes makes the readers of test files check them against the range of the training files.
func requireIndexes(files []File, indexes *model.IndexRange) {
	for i, f := range files {
		options := f.options()
		options.Indexes = indexes
		files[i].Options = &options
	}
}

// indicatorColumns are the columns of a LibSVM file whose features are read as one list.
var indicatorColumns = []string{libsvm.LabelColumn, libsvm.IndexesColumn}

// hasIndicators reports whether the first records of a LibSVM file have one-hot encoded ids: many features, each with the value 1.
func hasIndicators(ctx context.Context, open Opener, f File) bool {
	const minFeatures = 500
	highest := uint64(0)
	rules := tabular.Rules{Edition: edition.Newest}
	err := readStrings(ctx, open, f, rules, nil, nil, indicatorColumns, func(fields []string, number int64, _ *fieldLocator) error {
		for text := range strings.SplitSeq(fields[1], tabular.ListSeparator) {
			index, _ := strconv.ParseUint(text, 10, 64) // It is 0 for an empty list.
			highest = max(highest, index)
		}
		if number == sampleRecords {
			return errEnough
		}
		return nil
	})
	return (err == nil || errors.Is(err, errEnough)) && highest >= minFeatures
}
