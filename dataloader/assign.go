package dataloader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/datasize"
	"github.com/weir-ml/weir/dataloader/internal/partition"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
)

// Values of Description.GroupSplit.
const (
	groupsTogether = "together"
	groupsWithin   = "within"
	groupsIgnored  = "none"
)

const (
	// MaxFolds is the maximum number of folds of a cross-validation.
	MaxFolds = 100
	// maxAssignedRecords limits the number of records in a split that depends on their content. Such a split keeps about
	// 30 bytes per record in memory.
	maxAssignedRecords = datasize.MaxAssignedRecords
	// quantileStrata is the number of quantile ranges by which a numeric label is stratified. Their edges come from a
	// sample of at most quantileSample records.
	quantileStrata = 10
	quantileSample = 1 << 16
)

// validateAssignment checks the settings for roles, stratification and folds.
func (d Description) validateAssignment() error {
	switch isLast := d.HoldOut == "last"; {
	case !slices.Contains([]string{"", groupsTogether, groupsWithin, groupsIgnored}, d.GroupSplit):
		return fmt.Errorf("unknown 'group_split' value %q (available: together, within, none)", d.GroupSplit)
	case d.GroupSplit != "" && d.Group == "":
		return errors.New("'group_split' requires 'group'; name the column that identifies a record's group")
	case d.Group != "" && d.Group == d.Label:
		return fmt.Errorf("group: column %q is the label; to keep the share of each class in every set, use 'stratify: true'", d.Label)
	case d.Folds != 0 && (d.Folds < 2 || d.Folds > MaxFolds):
		return fmt.Errorf("'folds' must be between 2 and %d, got %d", MaxFolds, d.Folds)
	case d.Folds == 0 && d.Fold != 0:
		return errors.New("'fold' requires 'folds'; set the number of folds")
	case d.Folds != 0 && (d.Fold < 1 || d.Fold > d.Folds):
		return fmt.Errorf("'fold' selects the test set and must be between 1 and %d, got %d", d.Folds, d.Fold)
	case d.Folds != 0 && len(d.Test) > 0:
		return errors.New("'folds' makes one fold the test set, which conflicts with 'test'; remove one of them")
	case isLast && (d.Folds != 0 || d.Stratify):
		return errors.New("'folds' and 'stratify' sample at random, which conflicts with 'holdout_rows: last'; remove one of them")
	case d.Stratify && d.GroupSplit == groupsWithin:
		return errors.New("'stratify' conflicts with 'group_split: within', which keeps the share of each group instead of each class; remove one of them")
	case d.Stratify && d.holdout()+d.Validation == 0:
		return errors.New("'stratify' has no effect, because no records are held out; set 'validation', or remove 'stratify'")
	}
	return nil
}

// newSelection returns the selection of the training set.
func (d Description) newSelection() *Selection {
	s := &Selection{Seed: d.Seed, Holdout: d.holdout(), Validation: d.Validation, Stratify: d.Stratify, Folds: d.Folds, Fold: d.Fold}
	if d.Group != "" && d.GroupSplit != groupsIgnored && s.Holdout+s.Validation > 0 {
		s.Group = d.Group
		s.Within = d.GroupSplit == groupsWithin
		s.Last = d.HoldOut == "last"
	}
	s.ByFile = samplesByFile(d.Edition, d.Files) && !s.DependsOnAllRecords()
	return s
}

// samplesByFile returns Selection.ByFile for a split of the given files that treats each record independently. A
// directory of partitions will have several files, even if it has one so far.
func samplesByFile(e edition.Edition, files []File) bool {
	isPartition := func(f File) bool { return f.Options != nil && len(f.Options.Constants) > 0 }
	return e.Has(edition.SamplingByFile) && (len(files) > 1 || slices.ContainsFunc(files, isPartition))
}

// DependsOnAllRecords reports whether the set to which a record is assigned depends on the other records, as it does with
// stratification, groups and folds. Adding a file to such a split moves records between its sets.
func (s *Selection) DependsOnAllRecords() bool {
	return s != nil && (s.Stratify || s.Group != "" || s.Folds > 0)
}

// assigned returns the dataset with a Selection that knows the set of each record. That takes a pass over the files if
// the selection depends on all records, and another if it downsamples.
func (d Dataset) assigned(ctx context.Context, open Opener) (Dataset, error) {
	d = d.located()
	if d.Selection.Downsamples() && d.Selection.dropped == nil {
		if err := d.markDropped(ctx, open); err != nil {
			return d, err
		}
	}
	if !d.Selection.DependsOnAllRecords() || d.Selection.sets != nil {
		return d, nil
	}
	b, err := newBuilder(d)
	if err != nil {
		return d, err
	}
	if d.loadSets(ctx) {
		return d, nil
	}
	return d, d.Selection.assign(ctx, open, d.Files, d.rules(), b.binder(&tabular.BadRecords{Allowed: d.BadRecords}))
}

// assign reads the records that bind accepts, and computes s.sets.
func (s *Selection) assign(ctx context.Context, open Opener, files []File, rules tabular.Rules, bind func(*tabular.Layout) error) error {
	c := &census{selection: s, classNames: make(map[int32]string)}
	for _, f := range files {
		open, f := withoutContent(open, f)
		if _, err := scan(ctx, open, f, rules, func(l *tabular.Layout) error { return c.bind(l, bind) }, c.add); err != nil {
			return err
		}
	}
	sets, err := s.divide(c.records())
	s.sets = &sets
	return err
}

// divide returns the set of each record. The test set is chosen first, so it does not depend on Validation.
func (s *Selection) divide(records partition.Records) ([]subset, error) {
	sets := make([]subset, records.Count)
	if records.Count == 0 {
		return sets, nil // The caller reports a clearer error.
	}
	order := make([]int32, records.Count)
	shuffle := newPermutation(len(order), random.Key{Seed: s.Seed, Purpose: random.Split, Stream: 1})
	for i := range order {
		order[i] = int32(i)
		if !s.Last {
			order[i] = int32(shuffle.at(i))
		}
	}
	if err := s.checkUnits(records); err != nil {
		return nil, err
	}
	// take moves one part of the training records to another set.
	take := func(parts []uint8, part int, set subset) {
		for _, record := range order {
			if int(parts[record]) == part {
				sets[record] = set
			}
		}
		order = slices.DeleteFunc(order, func(record int32) bool { return sets[record] == set })
	}
	holdOut := records.HoldOut
	if s.Last && !s.Within {
		holdOut = records.HoldOutLastGroups
	}
	if s.Folds > 0 {
		take(records.Folds(order, s.Folds), s.Fold-1, testSet)
	} else if s.Holdout > 0 {
		take(holdOut(order, s.Holdout), partition.HeldOut, testSet)
	}
	if s.Validation > 0 {
		take(holdOut(order, s.Validation/(1-s.Holdout)), partition.HeldOut, validationSet)
	}
	return sets, nil
}

// checkUnits returns an error if there are too few groups or records to fill every set.
func (s *Selection) checkUnits(records partition.Records) error {
	if records.Count < s.Folds {
		return fmt.Errorf("%d records are too few for 'folds: %d'; use fewer folds", records.Count, s.Folds)
	}
	needed := max(s.Folds, 2)
	if s.Validation > 0 && s.Holdout > 0 {
		needed = max(needed, 3)
	}
	if records.Groups == nil {
		return nil
	}
	if groups := int(slices.Max(records.Groups)) + 1; groups < needed {
		return fmt.Errorf("group: column %q has %d distinct values, but this split needs at least %d to keep groups together; "+
			"use a column with more values, or set 'group_split: within'", s.Group, groups, needed)
	}
	return nil
}

// census collects the label and the group of every record. It numbers classes and groups in order of appearance, so the
// result does not depend on the order of a schema's classes.
type census struct {
	selection  *Selection
	count      int
	classNames map[int32]string // canonical name of each result of Layout.Classify
	classes    numbering[string]
	groups     numbering[uint64]
	labels     []float32 // the values of a numeric label
}

// numbering maps a sequence of values to consecutive numbers.
type numbering[T comparable] struct {
	known   map[T]int32
	numbers []int32
}

func (n *numbering[T]) add(value T) {
	if n.known == nil {
		n.known = make(map[T]int32)
	}
	number, ok := n.known[value]
	if !ok {
		number = int32(len(n.known))
		n.known[value] = number
	}
	n.numbers = append(n.numbers, number)
}

func (c *census) bind(l *tabular.Layout, bind func(*tabular.Layout) error) error {
	if err := bind(l); err != nil {
		return err
	}
	l.Needs = tabular.NeedsNoKeys
	if c.selection.Group != "" {
		l.Group = c.selection.Group
	}
	classify := l.Classify
	l.Classify = func(class string) (int32, error) {
		index, err := classify(class)
		if _, known := c.classNames[index]; err == nil && !known {
			c.classNames[index] = strings.Clone(model.PlainValue(class))
		}
		return index, err
	}
	return nil
}

func (c *census) add(b *tabular.Block) error {
	c.count += b.Rows
	if c.count > maxAssignedRecords {
		return fmt.Errorf("stratified, grouped and cross-validation splits support at most %d records; use a random split", maxAssignedRecords)
	}
	width := len(b.Features) / b.Rows
	for row := range b.Rows {
		if c.selection.Group != "" {
			c.groups.add(b.Groups[row])
		}
		switch {
		case !c.selection.Stratify:
		case len(b.Classes) > 0:
			c.classes.add(c.classNames[b.Classes[row]])
		default:
			c.labels = append(c.labels, b.Features[(row+1)*width-1])
		}
	}
	return nil
}

func (c *census) records() partition.Records {
	switch {
	case c.selection.Within:
		return partition.Records{Count: c.count, Strata: c.groups.numbers}
	case c.labels != nil:
		return partition.Records{Count: c.count, Strata: quantileRanges(c.labels), Groups: c.groups.numbers}
	}
	return partition.Records{Count: c.count, Strata: c.classes.numbers, Groups: c.groups.numbers}
}

// quantileRanges returns the index of each value's quantile range. Equal values share a range.
func quantileRanges(values []float32) []int32 {
	sample := make([]float32, min(len(values), quantileSample))
	shuffle := newPermutation(len(values), random.Key{Purpose: random.Split, Stream: 2})
	for i := range sample {
		sample[i] = values[shuffle.at(i)]
	}
	slices.Sort(sample)
	edges := make([]float32, quantileStrata-1) // inclusive upper bounds
	for i := range edges {
		edges[i] = sample[((i+1)*len(sample)-1)/quantileStrata]
	}
	ranges := make([]int32, len(values))
	for i, v := range values {
		index, _ := slices.BinarySearch(edges, v)
		ranges[i] = int32(index)
	}
	return ranges
}
