package dataloader

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/datasize"
	"github.com/weir-ml/weir/dataloader/internal/dictionary"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

// maxTableBytes is a sanity limit above the memory of any machine. The caller enforces a task's real limit; see
// Dataset.TableBytes.
const maxTableBytes = datasize.MaxTableBytes

// builder decodes the records of a dataset into the columns of a Table.
type builder struct {
	dataset      Dataset
	categoryDefs []model.Category
	classes      *classIndex
	nextRecord   uint64 // index of the next record across all files
	skipTo       uint64 // index of the current file's first record that is not skipped
	records      int
	selected     []uint64 // indexes of the selected records of the current block, across all files
	fileEnds     []int    // number of selected records up to the end of each file that readFiles has passed

	features   column[float32]
	labels     column[int32]   // empty if the label is numeric
	targets    column[float32] // empty if the label is a class
	weights    column[float32] // empty without Schema.Weight
	groups     column[uint64]  // empty without Schema.Group
	categories column[uint32]  // indexes into keys
	bagOffsets column[uint32]  // see Table.bagOffsets
	bagEnd     uint32          // last value of bagOffsets
	keys       column[uint64]  // distinct, ascending
	inlineKeys column[uint64]  // see Table.inlineKeys
	dictionary dictionary.Builder
	raw        column[uint8]
	rawOffsets column[uint64] // see Table.rawOffsets
	rawEnd     uint64         // last value of rawOffsets

	shares           []float64       // by class; nil without downsampling
	listWeights      column[float32] // parallel to categories
	listPass         listPass
	needsListWeights bool // see model.Batch.ListWeights

	onBlock func(*tabular.Block) // if not nil, receives the selected records instead of the table
	needs   tabular.Need         // of onBlock
}

func newBuilder(d Dataset) (*builder, error) {
	values := len(d.Schema.Features) + len(d.Schema.Categories) + len(d.Schema.Raw)
	if d.Records < 0 || values == 0 {
		return nil, fmt.Errorf("dataset: invalid size of %d records with %d features", d.Records, values)
	}
	categories, err := d.Schema.ParseCategories(d.Schema.Categories)
	if err != nil {
		return nil, err
	}
	shares, err := d.classShares()
	if err != nil {
		return nil, err
	}
	classes := newClassIndex(d.Schema.Edition, d.Schema.Classes)
	return &builder{dataset: d, listPass: keepListWeights, shares: shares, categoryDefs: categories, classes: classes}, nil
}

// newTableBuilder is newBuilder for a caller that keeps all records.
func newTableBuilder(d Dataset) (*builder, error) {
	if values := len(d.Schema.Features) + len(d.Schema.Categories) + len(d.Schema.Raw); d.Records > maxTableBytes/4/(values+1) {
		return nil, fmt.Errorf("dataset: %d records with %d features exceed the limit of %d GiB for this kind of step", d.Records, values, maxTableBytes>>30)
	}
	return newBuilder(d)
}

// prepareBlocks starts to find or decode the blocks of the dataset's files, ahead of their reader.
func (b *builder) prepareBlocks(ctx context.Context, open Opener) (stop func()) {
	dataset := b.dataset
	return inBackground(ctx, forEachCached(dataset.Files, func(ctx context.Context, cached *cachedFile) {
		if _, l, err := dataset.probe(); err == nil {
			_, _ = cached.find(ctx, open, l) // See forEachCached.
		}
	}))
}

// probe returns a new builder of the dataset, and a layout that it has bound.
func (d Dataset) probe() (*builder, *tabular.Layout, error) {
	b, err := newBuilder(d)
	if err != nil {
		return nil, nil, err
	}
	l := probeLayout("", d.rules())
	return b, l, b.binder(&tabular.BadRecords{Allowed: d.BadRecords})(l)
}

// readFiles decodes all records of the dataset, except for their raw values; see readRaw.
func (b *builder) readFiles(ctx context.Context, open Opener) (err error) {
	if b.dataset, err = b.dataset.assigned(ctx, open); err != nil {
		return err
	}
	if hasLists(b.categoryDefs) {
		if _, err := b.bagOffsets.extend(1); err != nil { // The first bag starts at offset 0.
			return err
		}
	}
	defer b.prepareBlocks(ctx, open)()
	bad := &tabular.BadRecords{Allowed: b.dataset.BadRecords}
	bindColumns := b.binder(bad)
	bind := func(l *tabular.Layout) error {
		l.Needs = b.needs
		return bindColumns(l)
	}
	for _, f := range b.dataset.Files {
		b.skipTo = b.nextRecord + uint64(f.Skip)
		if f.isSkipped() {
			b.nextRecord = b.skipTo
		} else {
			open, f := withoutContent(open, f)
			if _, err := scan(ctx, open, f, b.dataset.rules(), bind, b.add); err != nil {
				return err
			}
		}
		b.fileEnds = append(b.fileEnds, b.records)
	}
	if b.records != b.dataset.Records {
		err := errRecordCount(b.records, b.dataset.Records)
		if len(bad.Messages) > 0 {
			err = fmt.Errorf("%w; some records are invalid: %s", err, strings.Join(bad.Messages, "; "))
		}
		return err
	}
	return b.sortKeys()
}

func errRecordCount(found, expected int) error {
	return fmt.Errorf("dataset: record count mismatch: the files have %d records, expected %d", found, expected)
}

// binder returns a function that binds a file's layout to the columns of the schema.
func (b *builder) binder(bad *tabular.BadRecords) func(*tabular.Layout) error {
	schema := &b.dataset.Schema
	columns := schema.Numeric()
	names := make([]string, len(columns))
	optional := make([]bool, len(columns))
	for i, f := range columns {
		names[i], optional[i] = f.Name, f.Optional()
	}
	return func(l *tabular.Layout) error {
		l.Threshold = schema.Threshold
		l.Classify = b.classify
		l.Bad = bad
		l.Optional = optional
		l.Classes, l.Quantities = schema.Classes, schema.Quantities
		l.Weight, l.Group = schema.Weight, schema.Group
		l.NumericLabels = slices.Contains(schema.Quantities, schema.Label)
		return errors.Join(l.Bind(schema.Label, schema.IsNumber(), names), l.BindLabels(schema.Tasks.Names()), l.BindCategories(b.categoryDefs))
	}
}

func (b *builder) classify(class string) (int32, error) {
	index, found := b.classes.find(class)
	if !found {
		return 0, fmt.Errorf("%s is not one of the dataset's %d classes", tabular.Excerpt(class), len(b.dataset.Schema.Classes))
	}
	return index, nil
}

// add appends the selected records of a block to the table.
func (b *builder) add(block *tabular.Block) error {
	first := b.nextRecord
	b.nextRecord += uint64(block.Rows)
	b.selected = b.selected[:0]
	if b.dataset.Selection != nil || first < b.skipTo {
		block.Filter(func(row int) bool {
			record := first + uint64(row)
			isSelected := record >= b.skipTo && b.dataset.Selection.contains(record)
			if isSelected {
				b.selected = append(b.selected, record)
			}
			return isSelected
		})
	}
	b.records += block.Rows
	if b.records > b.dataset.Records {
		return fmt.Errorf("record count mismatch: the files have more than the expected %d records", b.dataset.Records)
	}
	if b.onBlock != nil {
		b.onBlock(block)
		return nil
	}
	if err := b.addListWeights(block.ListWeights); err != nil || b.listPass == onlyListWeights {
		return err
	}
	if err := b.addNumbers(block); err != nil {
		return err
	}
	if err := errors.Join(b.weights.add(b.reweight(block, b.selected)), b.groups.add(block.Groups), b.addBags(block.Counts)); err != nil {
		return err
	}
	return b.addKeys(block.Keys)
}

// addNumbers normalizes and appends the features and the label.
func (b *builder) addNumbers(decoded *tabular.Block) error {
	schema := &b.dataset.Schema
	if err := b.labels.add(decoded.Classes); err != nil {
		return err
	}
	features, err := b.features.extend(decoded.Rows * len(schema.Features))
	if err != nil {
		return err
	}
	if schema.Tasks != nil {
		targets, err := b.targets.extend(decoded.Rows * len(schema.Tasks))
		if err == nil {
			err = normalizeTasks(schema.Tasks, targets, decoded)
		}
		if err != nil {
			return err
		}
	} else if schema.Positives {
		if err := b.targets.add(slices.Repeat([]float32{1}, decoded.Rows)); err != nil {
			return err
		}
	} else if schema.Target != nil { // A numeric label follows the features.
		targets, err := b.targets.extend(decoded.Rows)
		if err != nil {
			return err
		}
		raw := len(decoded.Features) / max(decoded.Rows, 1)
		for row := range targets {
			targets[row] = schema.Target.Normalize(decoded.Features[(row+1)*raw-1])
		}
		if !kernel.Finite(targets) {
			return errors.New("cannot normalize the labels: a label is too large and overflows float32")
		}
	}
	schema.Normalize(features, decoded.Features)
	schema.SetElapsed(features, model.ElapsedColumns(b.categoryDefs), decoded.Times)
	if !kernel.Finite(features) && overflows(schema, features) {
		return errors.New("cannot normalize the features: a value is too large and overflows float32")
	}
	return nil
}

// overflows reports whether feature vectors contain an infinite value, or a NaN that is not a kept missing value.
func overflows(schema *model.Schema, features []float32) bool {
	for i, value := range features {
		if math.IsInf(float64(value), 0) || (value != value && !schema.Features[i%len(schema.Features)].KeepMissing) {
			return true
		}
	}
	return false
}

// addBags converts the key counts of list categories to end offsets and appends them.
func (b *builder) addBags(counts []uint32) error {
	bags, err := b.bagOffsets.extend(len(counts))
	if err != nil {
		return err
	}
	for i, n := range counts {
		if n > math.MaxUint32-b.bagEnd {
			return fmt.Errorf("the list columns have more than %d values in total", uint32(math.MaxUint32))
		}
		b.bagEnd += n
		bags[i] = b.bagEnd
	}
	return nil
}

// addKeys appends the provisional index of each key.
func (b *builder) addKeys(keys []uint64) error {
	indexes, err := b.categories.extend(len(keys))
	if err != nil {
		return err
	}
	return b.dictionary.Add(indexes, keys)
}

// sortKeys stores the distinct keys and makes their indexes final, so that sorting by index also sorts by key.
func (b *builder) sortKeys() error {
	if err := b.categories.flush(); err != nil {
		return err
	}
	b.keys.file, b.keys.offset = b.categories.file, align(b.categories.offset+b.categories.written)
	if err := b.dictionary.Sort(b.keys.add); err != nil {
		return err
	}
	if err := b.keys.flush(); err != nil {
		return err
	}
	b.inlineKeys.file, b.inlineKeys.offset = b.keys.file, align(b.keys.offset+b.keys.written)
	err := b.categories.rewrite(func(indexes []uint32) (err error) {
		var keys []uint64
		if b.dictionary.Spilled() {
			if keys, err = b.inlineKeys.extend(len(indexes)); err != nil {
				return err
			}
		}
		return b.dictionary.Translate(indexes, keys)
	})
	return errors.Join(err, b.inlineKeys.flush())
}

// reserve preallocates memory for all records.
func (b *builder) reserve() {
	schema, records := &b.dataset.Schema, b.dataset.Records
	b.features.values = make([]float32, 0, records*len(schema.Features))
	b.categories.values = make([]uint32, 0, records*len(schema.Categories))
	b.raw.values = make([]uint8, 0, b.dataset.rawBytes())
	if b.dataset.HasWeights() {
		b.weights.values = make([]float32, 0, records)
	}
	if schema.Group != "" {
		b.groups.values = make([]uint64, 0, records)
	}
	if schema.IsNumber() {
		b.targets.values = make([]float32, 0, records*schema.NumTargets())
	} else {
		b.labels.values = make([]int32, 0, records)
	}
}

func hasLists(categories []model.Category) bool {
	return slices.ContainsFunc(categories, model.Category.IsList)
}

// errEnough stops a scan before the end of the file.
var errEnough = errors.New("enough records")

// Head returns the features, raw values and labels of at most the first n records of a dataset. It stops decoding
// once it has them and, unlike Open, does not verify the remaining files.
func Head(ctx context.Context, open Opener, d Dataset, n int) (model.Batch, error) {
	d, err := d.assigned(ctx, open)
	if err != nil {
		return model.Batch{}, err
	}
	b, err := newBuilder(d)
	if err != nil {
		return model.Batch{}, err
	}
	bad := &tabular.BadRecords{Allowed: d.BadRecords}
	for _, f := range d.Files {
		if len(d.Schema.Raw) > 0 { // Select the same records as readRaw.
			b.skipTo = b.nextRecord + uint64(f.Skip)
		}
		open, f := withoutContent(open, f)
		f.cached = nil // Parsing a few records is faster than decoding the file.
		_, err := scan(ctx, open, f, d.rules(), b.binder(bad), func(read *tabular.Block) error {
			if err := b.add(read); err != nil || b.records < n {
				return err
			}
			return errEnough
		})
		if errors.Is(err, errEnough) {
			break
		} else if err != nil {
			return model.Batch{}, err
		}
	}
	n = min(n, b.records)
	head := model.Batch{Rows: n, Features: slices.Clone(b.features.values[:n*len(d.Schema.Features)])}
	if err := b.readRaw(ctx, open, n); err != nil {
		return model.Batch{}, err
	}
	head.Raw = (&Table{numRaw: len(d.Schema.Raw), raw: b.raw.values, rawOffsets: b.rawOffsets.values}).appendRaw(nil, 0, n)
	if d.Schema.IsNumber() {
		head.Targets = slices.Clone(b.targets.values[:n*d.Schema.NumTargets()])
	} else {
		head.Labels = slices.Clone(b.labels.values[:n])
	}
	return head, nil
}

// DescribeLike returns a dataset of all records in files, using the schema of a trained model. The files need not be
// part of the model's split. It reads them once to count the records, and fails on any record that the model could not
// accept. The result has the schema's weight and group only if the files have their columns.
// header is the Dataset.Header.
func DescribeLike(ctx context.Context, open Opener, files []File, header []string, schema model.Schema) (Dataset, error) {
	if len(files) == 0 {
		return Dataset{}, errors.New("data: no files to read")
	}
	files, err := sortFiles(files, schema.Edition)
	if err != nil {
		return Dataset{}, err
	}
	d := Dataset{Files: files, Header: header, Schema: schema}
	if d.Format, err = commonFormat(files); err != nil {
		return Dataset{}, err
	}
	if err := d.dropAbsentRoles(ctx, open); err != nil {
		return Dataset{}, err
	}
	b, err := newBuilder(d)
	if err != nil {
		return Dataset{}, err
	}
	count := func(read *tabular.Block) error { d.Records += read.Rows; return nil }
	for i, f := range files {
		if files[i], err = scan(ctx, open, f, d.rules(), b.binder(&tabular.BadRecords{}), count); err != nil {
			return Dataset{}, fmt.Errorf("read the data with the model's schema: %w", err)
		}
	}
	return d, nil
}
