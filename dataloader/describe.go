package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// maxClasses limits the size of the schema. A column with more distinct values is unlikely to be a label.
const maxClasses = 10_000

// Values of Description.Normalize.
const (
	normalizeStandard = "standard"
	normalizeTogether = "together"
	normalizeRobust   = "robust"
)

// Description holds the settings of a split.
type Description struct {
	// Edition selects the rules by which the files are read.
	Edition edition.Edition
	// Files are the files to read. If a file has a SHA256, its content must match. Bytes is ignored.
	Files []File
	// Ordered means that the records are numbered in the order of Files, and not in that of the files' names.
	Ordered bool
	// Features, unless it is nil, lists the only numeric features. Other columns that would be features are ignored.
	Features []string
	// Test lists the files of a separate test set. If it is set, Holdout is ignored, and HoldOut applies only to the
	// validation set.
	Test []File
	// Header names the columns of CSV files whose first line is a record.
	Header []string
	// Read has the options with which the files were prepared. They are only recorded; see model.Schema.Read.
	Read ReadOptions
	// Label is the column to predict. Every other column is a numeric feature, unless Ignore, Categories or Text names it.
	Label string
	// Labels replaces Label if there are several. Each may be missing, and is 0 or 1 unless it is in NumberLabels or
	// Predict is "number".
	Labels, NumberLabels []string
	// Positives replaces Label for data in which every record is a positive example; see model.Schema.Positives.
	Positives bool
	// Unlabeled is model.Schema.Unlabeled. It requires Positives.
	Unlabeled bool
	// Predict is the kind of label: "class" or "number". The default is a class, but then a label with many distinct
	// numbers is an error.
	Predict string
	// Classes lists the label's classes in the order of the model's outputs. A record with any other label is invalid.
	// By default, the classes are those found in the records.
	Classes []string
	// Threshold turns a numeric label into two classes: below the threshold, and at or above it.
	Threshold *float32
	Ignore    []string
	// Zone is the time zone in which time functions interpret instants; see datetime.Zone. The default is UTC.
	Zone string
	// Categories are the categorical features; see model.ParseCategory. Their columns are not numeric features.
	Categories []string
	// Text lists the columns that are kept as raw text, or as JSON if they have lists or objects.
	Text []string
	// Missing specifies, by column, how to impute missing numbers: "mean" for the mean of the training set, a
	// number, or "keep" for none. With "fail", the default, a record with a missing number is invalid. The key AllColumns applies to the
	// columns that are not listed.
	Missing map[string]string
	// MissingValues, if not nil, replaces the default strings that denote a missing value; see model.Markers.
	MissingValues []string
	// MissingIndicator adds a feature for each column that has missing values in the training set: 1 where the value is
	// missing, and 0 otherwise.
	MissingIndicator bool
	// Normalize is "standard" (the default: mean 0 and standard deviation 1 over the training set), "together" (the
	// same, but with one mean and deviation for all features) or "none". It applies to the features and to a numeric
	// label. "robust" is "standard" after clipping extreme feature values; see winsorize.
	Normalize string
	// Holdout is the fraction of records in the test set, in (0, 1). Each record is assigned independently, so the
	// actual fraction varies slightly. It may be 0.
	Holdout float64
	// Validation is the fraction of records in a validation set, which evaluates the model during training; 0 means
	// none. These records come from the training set, so the test set does not change.
	Validation float64
	// HoldOut selects the held-out records: "random" (the default), or "last" for data in chronological order. With
	// "last", the validation set precedes the test set.
	HoldOut string
	// Stratify gives each class its exact share of every set. A numeric label is stratified by its deciles.
	Stratify bool
	// Folds, if not 0, divides the records into that many folds of equal size. Fold is the 1-based number of the fold
	// that forms the test set, and Holdout is ignored.
	Folds, Fold int
	// Weight is the column or formula that gives each record's weight. A plain column is not a numeric feature.
	Weight string
	// Group is the column that identifies a record's group. It is not a numeric feature. GroupSplit is "together" (the
	// default: a group is in one set), "within" (every group is split) or "none" (groups do not affect the split).
	Group, GroupSplit string
	Seed              uint64
	// Blocks, if not nil, holds the decoded records of large files, and the statistics of earlier splits.
	Blocks *BlockCache
	// BadRecords is the number of invalid records that may be skipped. LeftOut, if not nil, is called for each.
	BadRecords int
	LeftOut    func(error)
	// Merged, if not nil, is called for each column that spells equal values differently, such as 7 and 7.0, with the number
	// of such values and two spellings of one such value.
	Merged func(column string, values int, example [2]string)
	// Empty, if not nil, is called for each empty file. Such files are skipped.
	Empty func(file string)
	// Foreign, if not nil, is called for each file that is not valid UTF-8, with the first line that is affected.
	Foreign func(file string, line int)
	// Joined, if not nil, receives a warning for each CSV file in which stray quotes have probably merged records.
	Joined func(warning string)
	// Coarse, if not nil, is called for each feature or numeric label that loses precision as a float32, because its values
	// are large and close together. step is the spacing of float32 values at that magnitude.
	Coarse func(column string, step float64)
	// ConstantLabel, if not nil, is called if the label has a single value.
	ConstantLabel func()
	// Outlier, if not nil, is called for each feature or numeric label that has an outlier.
	Outlier func(column string, o Outlier)
	// Unused, if not nil, is called for each dropped column. A partition column, or a column that only later files have,
	// is dropped if the settings do not name it and it cannot be a numeric feature. From edition 9, that is an error, except
	// for the date of a partition.
	Unused func(column string)
	// Code, if not nil, is called for each string column in which the default markers merge empty fields with "NA",
	// which may be a real value such as a country code.
	Code func(column string)
}

func (d Description) validate() error {
	switch {
	case len(d.Files) == 0:
		return errors.New("data: no files to read")
	case d.Positives && (d.Label != "" || d.Predict != "" || d.Classes != nil || d.Threshold != nil || d.Stratify):
		return errors.New("positive records have no label; remove 'label', 'predict', 'classes', 'threshold' and 'stratify'")
	case d.Label == "" && !d.Positives:
		return errors.New("label: a column name is required")
	case d.BadRecords < 0:
		return fmt.Errorf("'bad_records' must be at least 0, got %d", d.BadRecords)
	case len(d.Test) == 0 && d.Folds == 0 && !(d.Holdout > 0 && d.Holdout < 1) && !d.hasNoTest(): // also rejects NaN
		return fmt.Errorf("'holdout' must be between 0 and 1, got %v", d.Holdout)
	case !(d.Validation >= 0 && d.Validation+d.holdout() < 1):
		return fmt.Errorf("'validation' must be at least 0, and the sum of 'validation' and 'holdout' must be below 1, got %v", d.Validation)
	case d.Predict != "" && d.Predict != "class" && d.Predict != "number":
		return fmt.Errorf("unknown 'predict' value %q (available: class, number)", d.Predict)
	case d.HoldOut != "" && d.HoldOut != "random" && d.HoldOut != "last":
		return fmt.Errorf("unknown 'holdout_rows' value %q (available: random, last)", d.HoldOut)
	case d.Threshold != nil && d.Predict == "number":
		return errors.New("'threshold' turns the label into classes, which conflicts with 'predict: number'; remove one of them")
	case !slices.Contains([]string{"", normalizeStandard, normalizeTogether, normalizeRobust, "none"}, d.Normalize):
		return fmt.Errorf("unknown 'normalize' value %q (available: standard, together, none, robust)", d.Normalize)
	}
	return cmp.Or(d.validateAssignment(), d.validateClasses())
}

// hasNoTest reports whether the test set is intentionally empty.
func (d Description) hasNoTest() bool {
	return len(d.Test) == 0 && d.Folds == 0 && d.Holdout == 0
}

// holdout returns the fraction of the records in Files that belongs to the test set.
func (d Description) holdout() float64 {
	if len(d.Test) > 0 {
		return 0
	}
	if d.Folds > 0 {
		return 1 / float64(d.Folds)
	}
	return d.Holdout
}

// Parts are the datasets that a split produces.
type Parts struct {
	Train, Test Dataset
	// Validation is nil unless Description.Validation is set.
	Validation *Dataset
	// MeanWeight is the mean weight of the training records, or 0 without Description.Weight.
	MeanWeight float64
}

// Describe is Divide for data without a validation set.
func Describe(ctx context.Context, open Opener, d Description) (train, test Dataset, err error) {
	parts, err := Divide(ctx, open, d)
	return parts.Train, parts.Test, err
}

// Divide reads the files, validates every record, and returns the training, test and validation sets. It keeps no
// records in memory. Errors name the file, the line or row, and the column.
func Divide(ctx context.Context, open Opener, d Description) (_ Parts, err error) {
	if len(d.Files) > 0 {
		if d.Categories, err = d.resolveCategories(ctx, open); err != nil {
			return Parts{}, err
		}
	}
	parts, err := split(ctx, open, d, false)
	if tabular.NeedsDateOrder(err) {
		if d.Categories, err = inferDateOrders(ctx, open, d, err); err != nil {
			return Parts{}, err
		}
		return Divide(ctx, open, d)
	}
	if !errors.Is(err, errNumericLabels) {
		return parts, err
	}
	if report := d.LeftOut; report != nil { // The first pass has already reported the other invalid records.
		d.LeftOut = func(err error) {
			if errors.Is(err, tabular.ErrPlaceholder) {
				report(err)
			}
		}
	}
	return split(ctx, open, d, true)
}

// openSplitter validates a description, and returns its splitter before that has read any record.
func openSplitter(ctx context.Context, open Opener, d Description, numericLabels bool) (*splitter, error) {
	d, err := d.withTasks()
	if err = cmp.Or(err, d.validate()); err != nil {
		return nil, err
	}
	categories, err := model.Schema{Edition: d.Edition, Zone: d.Zone}.ParseCategories(d.Categories)
	if err = cmp.Or(err, checkElapsed(categories)); err != nil {
		return nil, err
	}
	files, err := d.orderedFiles()
	if err != nil {
		return nil, err
	}
	testFiles, err := sortFiles(d.Test, d.Edition)
	if err != nil {
		return nil, err
	}
	if d.newSelection().ByFile {
		if files, err = d.withDigests(ctx, open, files); err != nil {
			return nil, err
		}
	}
	all := slices.Concat(files, testFiles)
	format, err := commonFormat(all)
	if err != nil {
		return nil, err
	}
	raw, err := d.rawColumns(format, categories)
	if err != nil {
		return nil, err
	}
	d.Ignore = slices.Concat(d.Ignore, d.Text)
	if isRecordFormat(format) {
		d.Ignore = append(d.Ignore, format, PathColumn)
	}
	s := newSplitter(d, categories, numericLabels, &tabular.BadRecords{Allowed: d.BadRecords, Report: d.LeftOut})
	s.raw, s.format, s.numTrainingFiles = raw, format, len(files)
	if formatNamed(format).has(headerless) {
		if err := s.discoverColumns(ctx, open, files, format); err != nil {
			return nil, err
		}
	}
	if s.unusable, err = s.findUnusable(ctx, open, files); err != nil {
		return nil, err
	}
	if format == formatLibSVM && d.Edition.Has(edition.CheckedIndexes) {
		requireIndexes(all[len(files):], model.IndexesOf(s.discovered))
	}
	s.partitionDates = s.findPartitionDates(files)
	s.files, err = s.attachBlocks(ctx, open, all)
	return s, err
}

// split makes one attempt at Divide. numericLabels means that all labels are numbers or times, so that placeholders
// such as "?" denote a missing label. If that turns out to be so and numericLabels is false, split returns
// errNumericLabels and must be repeated.
func split(ctx context.Context, open Opener, d Description, numericLabels bool) (Parts, error) {
	s, err := openSplitter(ctx, open, d, numericLabels)
	if err != nil {
		return Parts{}, err
	}
	d = s.Description
	all, format := s.files, s.format
	files, testFiles := all[:s.numTrainingFiles], all[s.numTrainingFiles:]
	defer inBackground(ctx, decodeFiles(open, all))()
	if len(testFiles) == 0 || d.Validation > 0 {
		s.training = d.newSelection()
		if s.training.DependsOnAllRecords() {
			err = s.training.assign(ctx, open, files, s.rules(), s.extraPass())
		} else if d.HoldOut == "last" {
			err = s.selectLast(ctx, open, files)
		}
		if err != nil {
			return Parts{}, err
		}
	}
	if err := s.readFiles(ctx, open, all, len(files)); err != nil {
		return Parts{}, err
	}
	if err := s.checkTestFiles(files, testFiles); err != nil {
		return Parts{}, err
	}
	if err := s.checkTestColumns(ctx, open, testFiles); err != nil {
		return Parts{}, err
	}
	maps.DeleteFunc(s.classes.byName, func(_ string, index int32) bool { return !s.seen[index] })
	if s.hasPlaceholderClass() {
		return Parts{}, errNumericLabels
	}
	if err := s.findNested(ctx, open, all, format); err != nil {
		return Parts{}, err
	}
	if err := s.findUnits(ctx, open, all[:len(files)], all[len(files):]); err != nil {
		return Parts{}, err
	}
	s.reportSpellings()
	s.reportAmbiguousNA()
	s.reportOutliers()
	if s.Normalize == normalizeRobust {
		if err := s.winsorize(ctx, open, all[:len(files)]); err != nil {
			return Parts{}, err
		}
	}
	s.reportPrecisionLoss(ctx, open, all[:len(files)])
	s.classNames = s.collectClasses()
	if err := s.check(); err != nil {
		return Parts{}, err
	}
	if err := s.finishImputation(); err != nil {
		return Parts{}, err
	}
	train := Dataset{
		Files: all[:len(files)], Format: format, Header: d.Header, Schema: s.schema(), Selection: s.training, Records: s.trainRecords, BadRecords: d.BadRecords,
		UnusedDates: s.unusedDates,
	}
	if s.training.DependsOnAllRecords() {
		train.storedSets().save(ctx, *s.training.sets)
		s.training.sets = nil // Readers must derive the sets, as they do after the dataset has been stored.
	}
	if s.training != nil {
		s.training.files = nil // Readers derive them too.
	}
	if s.usesBlocks || train.isLarge() {
		train.Decoding = s.decoding
	}
	parts := Parts{Train: train, Test: train, MeanWeight: s.trainWeight / float64(s.trainRecords)}
	parts.Train.Training = s.training == nil && d.Edition.Has(edition.PopulationScores)
	parts.Test.Records = s.records - s.trainRecords - s.validationRecords
	if len(testFiles) > 0 {
		parts.Test.Files, parts.Test.Selection = all[len(files):], nil
	} else {
		testSelection := *s.training
		testSelection.Test = true
		parts.Test.Selection = &testSelection
	}
	if d.Validation > 0 {
		validation, validationSelection := train, *s.training
		validationSelection.Validates = true
		validation.Selection = &validationSelection
		validation.Records = s.validationRecords
		parts.Validation = &validation
	}
	return parts, nil
}

func (d *Description) rules() tabular.Rules {
	return tabular.Rules{Edition: d.Edition, GivenHeader: d.Header, MissingValues: d.MissingValues}
}
