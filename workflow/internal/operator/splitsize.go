package operator

import (
	"fmt"
	"math"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/datasize"
	"github.com/weir-ml/weir/internal/edition"
)

// randomShare allows for the deviation of a random sample from its expected size, which is tiny near any limit.
var randomShare = datasize.Estimate{Likely: 1, AtLeast: 0.99}

// Reading returns the settings that determine how the split decodes a record.
func (c SplitConfig) Reading(e edition.Edition, files []dataloader.File) dataloader.Description {
	return dataloader.Description{
		Edition: e, Files: files, Header: c.Header, BadRecords: c.BadRecords,
		Label: c.Label, Labels: c.Labels, NumberLabels: c.NumberLabels, Positives: c.Positives || c.Unlabeled, Unlabeled: c.Unlabeled,
		Predict: c.Predict, Classes: c.Classes, Threshold: c.Threshold, Weight: c.Weight, Group: c.Group,
		Ignore: c.Ignore, Zone: c.Zone, Categories: c.Categories, Text: c.Text, Missing: c.Missing, MissingValues: c.MissingValues,
	}
}

// SplitSizes holds the sizes of the tables in a split's settings "data" and "test".
type SplitSizes struct {
	Config     SplitConfig
	Data, Test datasize.Set
}

// holdout returns the fraction of Data that is in the test set.
func (s SplitSizes) holdout() float64 {
	if s.Config.Folds > 0 {
		return 1 / float64(s.Config.Folds)
	}
	return s.Config.Holdout
}

func (s SplitSizes) splitsByGroup() bool {
	return s.Config.Group != "" && s.Config.GroupSplit != "none" && s.holdout()+s.Config.Validation > 0
}

// Assignment returns how the split itself exceeds a limit, or nil. setting is the cause, and fix the remedy.
func (s SplitSizes) Assignment() (excess *datasize.Excess, setting, fix string) {
	switch {
	case s.Config.Folds > 0:
		return s.Data.Assigned(), "folds", "replace 'folds' and 'fold' with 'holdout' or 'test'"
	case s.Config.Stratify:
		return s.Data.Assigned(), "stratify", "remove 'stratify': at this size, a random split keeps the share of each class"
	case s.splitsByGroup():
		return s.Data.Assigned(), "group", "set 'group_split: none', and hold out separate files with 'test'"
	}
	return nil, "", ""
}

// Of returns the size of one of the split's outputs.
func (s SplitSizes) Of(output string) datasize.Set {
	share := func(fraction float64) datasize.Set {
		if s.splitsByGroup() { // The shares depend on the sizes of the groups.
			return s.Data.Share(datasize.Estimate{Likely: fraction})
		}
		return s.Data.Share(datasize.Estimate{Likely: fraction, AtLeast: fraction}).Share(randomShare)
	}
	kept := datasize.Exactly(1)
	for _, fraction := range s.Config.Downsample { // The frequencies of the classes are unknown.
		kept.Likely = min(kept.Likely, fraction)
		kept.AtLeast = min(kept.AtLeast, fraction*randomShare.AtLeast)
	}
	switch output {
	case "train":
		return share(1 - s.holdout() - s.Config.Validation).Share(kept)
	case "validation":
		return share(s.Config.Validation)
	case "test":
		if s.Config.Test != "" {
			return s.Test
		}
		return share(s.holdout())
	case "all":
		return s.Data.Plus(s.Test).Share(kept)
	}
	return datasize.Set{}
}

// Shrink returns the advice for an output that exceeds a limit.
func (s SplitSizes) Shrink(output string, excess *datasize.Excess) string {
	switch {
	case output == "validation":
		return fmt.Sprintf("set 'validation: %s' in the split", smallerFraction(s.Config.Validation, excess))
	case output == "test" && s.Config.Test != "":
		return "pass fewer files in 'test'"
	case output == "test" && s.Config.Folds > 0:
		return "replace 'folds' and 'fold' with a small 'holdout', or with 'test'"
	case output == "test":
		return fmt.Sprintf("set 'holdout: %s' in the split, or hold out a few files with 'test'", smallerFraction(s.Config.Holdout, excess))
	}
	return "train on fewer files, or set 'downsample' in the split"
}

// smallerFraction returns a fraction with one significant digit that is safely within the limit.
func smallerFraction(fraction float64, excess *datasize.Excess) string {
	const margin = 0.8
	fits := margin * fraction * excess.Fits
	digits := 0
	for ; fits < 1; digits++ {
		fits *= 10
	}
	return fmt.Sprintf("0.%0*d", digits, int(math.Floor(fits)))
}
