package dataloader

import (
	"slices"
	"strconv"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// trainedIndexes returns the range of the features in a model's LibSVM training files, or nil if the model has no such inputs.
// Some tools count features from 0 and others from 1, and a file does not say which.
func trainedIndexes(inputs []string, ignoresZero bool) *tabular.IndexRange {
	isInput := make(map[string]bool, len(inputs))
	for _, name := range inputs {
		isInput[name] = true
	}
	if !isInput["f1"] || ignoresZero {
		return nil
	}
	indexes := &tabular.IndexRange{First: 1, Last: 1}
	if isInput["f0"] {
		indexes.First = 0
	}
	for isInput["f"+strconv.Itoa(indexes.Last+1)] {
		indexes.Last++
	}
	return indexes
}

// trainedIndexes is the function of that name for the model for which files are prepared.
func (p Preparation) trainedIndexes() *tabular.IndexRange {
	return trainedIndexes(p.Inputs, p.Trained != nil && p.Trained.IgnoresFeatureZero)
}

// ignoresFeatureZero reports whether the training files are LibSVM with a feature 0 that the model does not use.
func (s *splitter) ignoresFeatureZero() bool {
	return s.format == formatLibSVM && slices.Contains(s.discovered, "f0") && !slices.Contains(s.features, "f0")
}

// requireIndexes makes the readers of test files check them against the range of the training files.
func requireIndexes(files []File, indexes *tabular.IndexRange) {
	for i, f := range files {
		options := f.options()
		options.Indexes = indexes
		files[i].Options = &options
	}
}
