package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// splitter accumulates the statistics from which Divide derives the schema and the sizes of the sets.
type splitter struct {
	Description
	categories []model.Category
	raw        []model.RawColumn
	discovered []string // columns found in headerless files
	unusable   []string // see findUnusable
	// partitionDates is the result of findPartitionDates, and unusedDates has those that would otherwise be features.
	partitionDates, unusedDates []string
	training                    *Selection // nil if all records of Files are training records
	badRecords                  *tabular.BadRecords

	numericLabels bool                             // All labels are numbers or times.
	traits        map[string]*tabular.ColumnTraits // by categorical column

	isBound  bool // The features have been determined.
	features []string
	// For each feature: how to impute a missing value, and whether one is allowed.
	imputations       []imputation
	optional          []bool
	inTestFiles       bool // The current file is one of Description.Test.
	records           int
	trainRecords      int       // records in the training set
	validationRecords int       // records in the validation set
	columns           []moments // over the training set: each feature, then a numeric label
	extents           []extent  // parallel to columns
	classes           *classIndex
	seen              []bool        // by class or spelling: whether a valid record has it
	perClass          []int         // parallel to seen: records in the training set
	classWeights      []float64     // parallel to seen: total weight in the training set
	trainWeight       float64       // the total weight of the whole training set
	taskSums          []weightedSum // parallel to Labels, over the training set
	classNames        []string      // set after all records have been read

	file      *tabular.Layout             // layout of the current file
	spellings map[string]*model.Spellings // by categorical column

	durations      map[string]string // see findUnits
	elapsed        []elapsedColumn
	baselineSample baselineSample
	selected       []int // indexes of the training records of the current block, across all files

	files            []File // the training files, followed by the test files
	numTrainingFiles int
	format           string

	canUseBlocks bool
	usesBlocks   bool
	decoding     *Decoding // set with the features, if canUseBlocks
}

func newSplitter(d Description, categories []model.Category, numericLabels bool, bad *tabular.BadRecords) *splitter {
	return &splitter{
		Description: d, categories: categories, numericLabels: numericLabels, badRecords: bad,
		classes: newClassIndex(d.Edition, d.Classes), seen: make([]bool, len(d.Classes)),
		perClass: make([]int, len(d.Classes)), classWeights: make([]float64, len(d.Classes)),
		spellings: make(map[string]*model.Spellings), elapsed: newElapsedColumns(categories),
	}
}

// extraPass returns the function that binds each file in another pass over the records. That pass skips the same
// records, but neither reports them nor changes the statistics.
func (s *splitter) extraPass() func(*tabular.Layout) error {
	other := newSplitter(s.Description, s.categories, s.numericLabels, &tabular.BadRecords{Allowed: s.BadRecords})
	other.discovered = s.discovered
	other.unusable = s.unusable
	other.partitionDates = s.partitionDates
	other.raw = s.raw
	other.Unused = nil
	if s.usesBlocks { // Blocks have no header from which to determine the features.
		other.features, other.optional, other.isBound = s.features, s.optional, true
	}
	return other.bindLayout
}

// selectLast assigns the last records to the test set, and the records before them to the validation set.
func (s *splitter) selectLast(ctx context.Context, open Opener, files []File) error {
	bind := func(*tabular.Layout) error { return nil } // Counting records needs no columns.
	if s.BadRecords > 0 {                              // Which records are invalid does depend on the columns.
		bind = s.extraPass()
	}
	records := 0
	for _, f := range files {
		if _, err := scan(ctx, open, f, s.rules(), withoutKeys(bind), func(b *tabular.Block) error { records += b.Rows; return nil }); err != nil {
			return err
		}
	}
	// Do not change how these products are computed or rounded: existing splits depend on the resulting boundaries.
	if fraction := s.holdout(); fraction > 0 {
		s.training.From = uint64(max(math.Round(float64(records)*(1-fraction)), 1))
	}
	if s.Validation > 0 {
		s.training.Middle = uint64(max(math.Round(float64(records)*(1-s.holdout()-s.Validation)), 1))
	}
	return nil
}

// readFiles adds the records of all files, of which the first numTraining are not test files. It completes their entries.
func (s *splitter) readFiles(ctx context.Context, open Opener, all []File, numTraining int) (err error) {
	listed := make(map[string]bool, len(all))
	for _, f := range all {
		if listed[f.Path] {
			return fmt.Errorf("data: %s is listed twice", f.Path)
		}
		listed[f.Path] = true
	}
	first, err := s.restoreStatistics(ctx, open, all[:numTraining])
	if err != nil {
		return err
	}
	restored := 0
	for _, f := range all[:first] {
		s.training.addFile(f, uint64(restored))
		restored += f.Records
	}
	for i := first; i < len(all); i++ {
		s.inTestFiles, s.file = i >= numTraining, nil
		prevRecords := s.records
		s.training.addFile(all[i], uint64(prevRecords))
		if all[i], err = scan(ctx, open, all[i], s.rules(), withoutKeys(s.bindLayout), s.add); err != nil {
			return err
		}
		all[i].Records = s.records - prevRecords
		if s.file == nil && s.Empty != nil && !s.numericLabels {
			s.Empty(all[i].Path)
		}
		s.reportText()
		if i != numTraining-1 {
			continue
		}
		if err := s.baselineSample.fetchKeys(ctx, open, all[:numTraining]); err != nil {
			return err
		}
		s.saveStatistics(ctx, all[:numTraining])
	}
	return nil
}

// bindLayout selects the columns to read from a file. The first file determines the features; later files must have the
// same columns, in any order.
func (s *splitter) bindLayout(l *tabular.Layout) (err error) {
	if !s.isBound {
		if l.OpenEnded {
			l.Header, l.OpenEnded = s.discovered, false
		}
		if s.features, err = l.NumericColumns(s.Label, s.Ignore, s.categories); err != nil {
			return err
		}
		if err := s.removeRoleColumns(l); err != nil {
			return err
		}
		if len(s.features) == 0 && len(s.categories) == 0 && len(s.raw) == 0 {
			return fmt.Errorf("%s has no features: all columns except the label %q are ignored", l.Name, s.Label)
		}
		if err := s.dropUnusable(l); err != nil {
			return err
		}
		s.dropPartitionDates(l)
		s.dropRowIndex()
		if l.VectorLength != nil {
			lengthOf := func(name string) (int, error) { return l.VectorLength(slices.Index(l.Header, name)) }
			if s.features, err = expandVectors(s.features, lengthOf); err != nil {
				return err
			}
		}
		if s.Features != nil {
			wanted := slices.Sorted(slices.Values(s.Features))
			s.features = slices.DeleteFunc(s.features, func(name string) bool {
				_, isWanted := slices.BinarySearch(wanted, name)
				return !isWanted
			})
		}
		if len(s.features) > 0 && slices.Contains(model.Columns(s.categories), model.FeaturesInput) {
			return fmt.Errorf("%s: invalid categorical column name %q: the name is reserved for a served model's numeric input; rename the column",
				l.Name, model.FeaturesInput)
		}
		if err := s.planImputation(l); err != nil {
			return err
		}
		s.columns = make([]moments, len(s.features)+max(len(s.Labels), 1))
		s.isBound = true
		s.extents = newExtents(len(s.columns))
	}
	l.Threshold = s.Threshold
	l.Classify = s.classify
	l.Bad = s.badRecords
	l.Optional = s.optional
	l.Classes, l.NumericLabels = s.Classes, s.numericLabels
	l.Weight, l.Group = s.Weight, s.Group
	if err := errors.Join(l.Bind(s.Label, s.Predict == "number", s.features), l.BindLabels(s.Labels), l.BindCategories(s.categories)); err != nil {
		return err
	}
	for _, name := range s.Text {
		if _, err := l.Column(name); err != nil {
			return err
		}
	}
	if s.decoding == nil && s.canUseBlocks {
		schema := &model.Schema{Categories: s.Categories, Zone: s.Zone}
		s.decoding = decodingOf(l, schema, blockRecords(len(s.features), s.categories))
	}
	s.trackTraits(l)
	s.trackSpellings(l)
	s.file = l
	return nil
}

// add updates the statistics with a block of records.
func (s *splitter) add(b *tabular.Block) error {
	if err := s.checkTasks(b); err != nil {
		return err
	}
	first := uint64(s.records)
	s.records += b.Rows
	for _, class := range b.Classes {
		s.seen[class] = true
	}
	s.updateExtents(b)
	if s.inTestFiles {
		return nil
	}
	if s.Validation > 0 {
		for row := range uint64(b.Rows) {
			if s.training.subsetOf(first+row) == validationSet {
				s.validationRecords++
			}
		}
	}
	s.selected = s.selected[:0]
	b.Filter(func(row int) bool {
		isSelected := s.training.contains(first + uint64(row))
		if isSelected {
			s.selected = append(s.selected, int(first)+row)
		}
		return isSelected
	})
	s.sampleBaseline(b, s.selected)
	s.countTasks(b)
	s.addTimes(b)
	for _, class := range b.Classes {
		s.perClass[class]++
	}
	for row, weight := range b.Weights {
		s.trainWeight += float64(weight)
		if len(b.Classes) > 0 {
			s.classWeights[b.Classes[row]] += float64(weight)
		}
	}
	width := len(b.Features) / max(b.Rows, 1)
	for row := range b.Rows {
		s.trainRecords++
		for i, v := range b.Features[row*width : (row+1)*width] {
			m := &s.columns[i]
			if v != v {
				m.missing++
				continue
			}
			m.add(float64(v), float64(s.trainRecords-m.missing))
			s.extents[i].add(v)
		}
	}
	return nil
}

// columnName returns the name of the feature or label that s.columns[i] describes.
func (s *splitter) columnName(i int) string {
	switch {
	case i < len(s.features):
		return s.features[i]
	case s.Labels != nil:
		return s.Labels[i-len(s.features)]
	}
	return s.Label
}

// check returns an error if a set is empty or the label is unsuitable for training.
func (s *splitter) check() error {
	switch {
	case !s.isBound:
		return errAllEmpty(s.Files[0].Path)
	case s.records == 0:
		return errNoRecords(s.badRecords, s.Files[0].Path)
	case s.Validation > 0 && s.validationRecords == 0:
		return fmt.Errorf("%d records are too few for 'validation: %v'; the validation set would be empty", s.records, s.Validation)
	case len(s.Test) > 0 && (s.trainRecords == 0 || s.trainRecords+s.validationRecords == s.records):
		return errors.New("data: the training files or the test files contain no records")
	case s.trainRecords == 0 || (s.trainRecords+s.validationRecords == s.records && !s.hasNoTest()):
		return fmt.Errorf("%d records are too few for 'holdout: %v'; the training set or the test set would be empty", s.records, s.holdout())
	case s.Weight != "" && s.trainWeight == 0:
		return fmt.Errorf("weight: %s is 0 for all %d training records, so there is nothing to learn", s.Weight, s.trainRecords)
	}
	if s.hasConstantLabel() && s.ConstantLabel != nil {
		s.ConstantLabel()
	}
	return cmp.Or(s.checkOffsets(), s.checkClasses())
}

func (s *splitter) hasConstantLabel() bool {
	if s.Predict == "number" {
		return s.Labels == nil && s.trainRecords > 0 && s.columns[len(s.features)].sumSquares == 0
	}
	return len(s.classNames) < 2 && !s.Positives
}

func (s *splitter) schema() model.Schema {
	schema := model.Schema{
		Edition: s.Edition, Zone: s.Zone, Instants: s.instants(), Label: s.Label, Threshold: s.Threshold, Categories: s.Categories, Raw: s.raw,
		MissingValues: s.MissingValues, Quantities: s.numericOrTimeColumns(), Vocabulary: s.vocabulary(), Weight: s.Weight, Group: s.Group,
		Durations: s.durations,
	}
	if s.Normalize == normalizeTogether {
		s.poolMoments()
	}
	for column := range s.features {
		s.addFeatures(&schema, column)
	}
	s.addElapsed(&schema)
	switch {
	case s.Labels != nil:
		s.addTasks(&schema)
	case s.Positives:
		schema.Positives = true
		schema.Unlabeled = s.Unlabeled
		schema.Target = &model.Feature{Scale: 1}
	case s.Predict == "number":
		schema.Target = new(s.feature(s.Label, len(s.features)))
	case s.Classes != nil:
		schema.Classes = s.Classes
	default:
		schema.Classes = s.classNames
	}
	if !schema.IsNumber() {
		schema.ClassRecords = s.classRecords()
	}
	if s.Edition.Has(edition.PositiveClasses) && s.Classes == nil && s.Threshold == nil {
		schema.Positive = model.ChoosePositive(schema.Classes, schema.ClassRecords)
	}
	if s.Weight != "" && !schema.IsNumber() {
		schema.ClassWeights = sumByClass(s, s.classWeights)
	}
	schema.Baseline = s.baseline(&schema)
	schema.Read = s.readSettings()
	return schema
}

// poolMoments gives all features the mean and variance of their pooled values. Each feature contributes the same number
// of values, so the pooled mean is the mean of the means, and the pooled sum of squares is the within-feature sum plus
// the between-feature sum.
func (s *splitter) poolMoments() {
	features := s.columns[:len(s.features)]
	n, mean, sumSquares := float64(len(features)), 0.0, 0.0
	for _, m := range features {
		mean += m.mean
	}
	mean /= n
	for _, m := range features {
		delta := m.mean - mean
		sumSquares += m.sumSquares + float64(float64(s.trainRecords)*float64(delta*delta))
	}
	for i := range features {
		features[i] = moments{mean: mean, sumSquares: sumSquares / n}
	}
}

func (s *splitter) feature(name string, column int) model.Feature {
	f := model.Feature{Name: name, Scale: 1, Clip: s.extents[column].clip}
	if s.Normalize != "none" {
		f.Offset, f.Scale = s.columns[column].standardize(float64(s.trainRecords))
	}
	return f
}
