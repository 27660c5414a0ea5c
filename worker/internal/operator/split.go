package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

// maxLoggedRecords is the number of invalid records that are logged individually.
const maxLoggedRecords = 20

// maxMeanWeight is the factor by which the mean weight may differ from 1 without a warning.
const maxMeanWeight = 10.0

// Split implements the "split" operator, which validates a table and splits it into a training set, a test set and
// optionally a validation set.
var Split = define("split", runSplit)

// splitPreparation returns the settings with which a split reads its files.
func splitPreparation(step Step, config workflow.SplitConfig) dataloader.Preparation {
	lists := dataloader.ListColumns(edition.Edition(step.Spec.GetEdition()), config.Categories)
	return dataloader.Preparation{ReadOptions: config.Read, Header: config.Header, Verbatim: config.Text, Lists: lists}
}

// cachedPreparation is splitPreparation with what earlier splits have learned about the files. It must precede their listing.
func cachedPreparation(ctx context.Context, step Step, config workflow.SplitConfig) dataloader.Preparation {
	step.Files.Recall(ctx, step.Blocks, config.Data)
	step.Files.Recall(ctx, step.Blocks, config.Test)
	p := splitPreparation(step, config)
	p.Blocks = step.Blocks
	return p
}

func runSplit(ctx context.Context, step Step, config workflow.SplitConfig) (map[string]any, error) {
	if config.Follow {
		return runFollow(ctx, step, config)
	}
	step.Files = step.files()
	preparation := cachedPreparation(ctx, step, config)
	listed, err := readListing(ctx, step.Store, config.Data)
	files, isListed := listed.Files, listed.Files != nil
	if err == nil && !isListed {
		files, err = step.resolveRecords(ctx, config.Data, config.Label, preparation)
	}
	if err != nil {
		return nil, DataError(err)
	}
	var testFiles []dataloader.File
	if config.Test != "" {
		if testFiles, err = step.resolveRecords(ctx, config.Test, config.Label, preparation); err != nil {
			return nil, DataError(fmt.Errorf("test: %w", err))
		}
	}
	if err := checkSplitSize(ctx, step, config, files, testFiles); err != nil {
		return nil, err
	}
	if config.Robust {
		config.Normalize = "robust"
	}
	var bad, unlabeled, merged, outliers int
	firstBad, constant := "", false
	onSkipped := func(err error) {
		bad++
		if bad <= maxLoggedRecords {
			step.Logger.Warn("record skipped", "error", err)
		}
		if dataloader.IsUnlabelled(err) {
			unlabeled++
		} else if firstBad == "" {
			firstBad = err.Error()
		}
	}
	var coarseLabel error
	description := dataloader.Description{
		Edition:          edition.Edition(step.Spec.GetEdition()),
		Files:            files,
		Ordered:          isListed,
		Features:         listed.Features,
		Test:             testFiles,
		Header:           config.Header,
		Read:             config.Read,
		Label:            config.Label,
		Labels:           config.Labels,
		NumberLabels:     config.NumberLabels,
		Positives:        config.Positives || config.Unlabeled,
		Unlabeled:        config.Unlabeled,
		Predict:          config.Predict,
		Classes:          config.Classes,
		Ignore:           config.Ignore,
		Zone:             config.Zone,
		Categories:       config.Categories,
		Text:             config.Text,
		Threshold:        config.Threshold,
		HoldOut:          config.HoldOut,
		Normalize:        config.Normalize,
		Missing:          config.Missing,
		MissingValues:    config.MissingValues,
		MissingIndicator: config.MissingIndicator,
		Holdout:          config.Holdout,
		Validation:       config.Validation,
		Stratify:         config.Stratify,
		Folds:            config.Folds,
		Fold:             config.Fold,
		Weight:           config.Weight,
		Group:            config.Group,
		GroupSplit:       config.GroupSplit,
		Seed:             step.Spec.GetSeed(),
		Blocks:           step.Blocks,
		BadRecords:       config.BadRecords,
		LeftOut:          onSkipped,
		Merged: func(column string, values int, example [2]string) {
			merged += values
			noteMergedSpellings(step, column, values, example, column == config.Label)
		},
		Coarse: func(column string, resolution float64) {
			isLabel := column == config.Label || slices.Contains(config.Labels, column)
			coarseLabel = cmp.Or(coarseLabel, checkPrecision(step, column, resolution, isLabel))
		},
		ConstantLabel: func() { constant = true },
		Outlier: func(column string, o dataloader.Outlier) {
			outliers++
			if outliers <= workflow.MaxOutlierWarnings || column == config.Label {
				step.Notes.Notef("%s", workflow.OutlierWarning(column, o, column == config.Label, config.Normalize))
			}
		},
		Empty: func(file string) { step.Notes.Notef("%s is empty and was skipped", file) },
		Unused: func(column string) {
			step.Notes.Notef("column %q was left out because it has text or missing values and comes only from directory names or later files; "+
				"to use it, add it to 'categories' or 'missing'; otherwise add it to 'ignore'", column)
		},
		Code:   func(column string) { step.Notes.Notef("%s", workflow.CodeWarning(column, nil)) },
		Joined: func(warning string) { step.Notes.Notef("%s", warning) },
		Foreign: func(file string, line int) {
			step.Notes.Notef("%s:%d: the text is not valid UTF-8 and was read as Windows-1252; if accented letters look wrong, save the file as UTF-8",
				file, line)
		},
	}
	if description, err = description.Identified(ctx, step.files().Open); err != nil {
		return nil, DataError(err)
	}
	parts, err := divide(ctx, step, description, max(config.Workers, 1))
	if err != nil {
		return nil, DataError(step.files().ExplainTable(ctx, config.Data, err))
	}
	if coarseLabel != nil {
		return nil, Permanent(coarseLabel)
	}
	train := parts.Train
	test := parts.Test
	all := parts.Train.Records + parts.Test.Records
	if parts.Validation != nil {
		all += parts.Validation.Records
	}
	if unlabeled > 0 {
		step.Notes.Notef("%d of %d records have no label and were skipped", unlabeled, all+bad)
	}
	if bad > unlabeled {
		step.Notes.Notef("%d of %d records are invalid and were skipped; the first is %s", bad-unlabeled, all+bad, firstBad)
	}
	noteMissingLabels(step, train)
	noteTrainingSet(step, parts, constant)
	step.Logger.Info("data split", "files", len(files), "train", train.Records, "test", test.Records, "bad", bad,
		"features", len(train.Schema.Features), "classes", len(train.Schema.Classes))
	if len(config.Downsample) > 0 {
		if train, err = train.Downsampled(ctx, step.files().Open, config.Downsample, step.Spec.GetSeed()); err != nil {
			return nil, DataError(err)
		}
		step.Logger.Info("training set downsampled", "records", train.Records)
	}
	outputs := map[string]any{"train": step.withOrigin(train, config.Data, listed), "test": test, "records": all, "bad_records": bad, "merged_values": merged}
	if parts.Validation != nil {
		outputs["validation"] = parts.Validation
	}
	if config.All {
		whole, err := allRecords(ctx, step, description, config.Downsample)
		if err != nil {
			return nil, DataError(fmt.Errorf("all: %w", err))
		}
		outputs["all"] = step.withOrigin(whole, config.Data, listed)
	}
	return outputs, nil
}

// noteTrainingSet warns of labels and weights from which a model would hardly learn.
func noteTrainingSet(step Step, parts dataloader.Parts, hasConstantLabel bool) {
	train := parts.Train
	if hasConstantLabel {
		step.Notes.Notef("column %q has the same value in all %d training records: a warm start can use them, but a new model has nothing to learn",
			train.Schema.Label, train.Records)
	} else if absent := slices.Index(train.Schema.ClassRecords, 0); absent >= 0 {
		step.Notes.Notef("none of the %d training records has the class %q, so the model cannot learn it; "+
			"check whether the records are sorted by class, or the class is spelled differently in the test set",
			train.Records, train.Schema.Classes[absent])
	}
	if mean := parts.MeanWeight; mean > 0 && (mean < 1/maxMeanWeight || mean > maxMeanWeight) {
		step.Notes.Notef("the mean weight is %.3g, and weights scale the loss and its gradient; if training is slow or diverges, set 'weight: (%s) / %.3g'",
			mean, train.Schema.Weight, mean)
	}
}

// noteMergedSpellings warns that values of a column with several spellings count as one.
func noteMergedSpellings(step Step, column string, values int, example [2]string, isLabel bool) {
	advice := "; use the category exact(" + column + ") to keep the spellings separate"
	if isLabel {
		advice = ""
	}
	step.Notes.Notef("column %s: %d values have several spellings, such as %q and %q, which are merged%s",
		column, values, example[0], example[1], advice)
}

// checkPrecision handles a column whose values float32 cannot distinguish. That is an error for a label, but a feature may
// not need the precision.
func checkPrecision(step Step, column string, resolution float64, isLabel bool) error {
	if isLabel && edition.Edition(step.Spec.GetEdition()).Has(edition.PreciseLabels) {
		return fmt.Errorf("column %s: the labels are large and close together, so training and metrics would round them to multiples of %g; "+
			"subtract a constant offset from them in a transform step, and add it to the predictions", column, resolution)
	}
	advice := "both in training and in prediction requests, or, if they are times, add elapsed(" + column + ") to 'categories'"
	if isLabel {
		advice = "and add it to the predictions; until then, the metrics describe the rounded labels"
	}
	step.Notes.Notef("column %s: the values are large and close together, so the model sees them with a resolution of only %g; "+
		"subtract a constant offset from them, %s", column, resolution, advice)
	return nil
}

// allRecords returns the training set of a split that holds out nothing.
func allRecords(ctx context.Context, step Step, d dataloader.Description, downsample map[string]float64) (dataloader.Dataset, error) {
	d.Files, d.Test = slices.Concat(d.Files, d.Test), nil
	d.Holdout = 0
	d.Validation = 0
	d.Folds = 0
	d.Fold = 0
	d.Stratify = false
	d.HoldOut = ""
	// The split has reported all of these.
	d.LeftOut = nil
	d.Merged = nil
	d.Coarse = nil
	d.ConstantLabel = nil
	d.Outlier = nil
	d.Empty = nil
	d.Unused = nil
	d.Code = nil
	d.Foreign = nil
	d.Joined = nil
	parts, err := dataloader.Divide(ctx, step.files().Open, d)
	if err != nil || len(downsample) == 0 {
		return parts.Train, err
	}
	return parts.Train.Downsampled(ctx, step.files().Open, downsample, d.Seed)
}
