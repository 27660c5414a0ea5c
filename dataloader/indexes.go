package dataloader

import (
	"slices"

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
