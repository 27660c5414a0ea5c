package dataloader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/model"
)

// maxTableBytes is a sanity limit above the memory of any machine. The caller enforces a task's real limit; see
// Dataset.TableBytes.
const maxTableBytes = 1 << 40

// builder decodes the records of a dataset into the columns of a Table.
type builder struct {
	dataset      Dataset
	categoryDefs []model.Category
	classes      *classIndex
	nextRecord   uint64 // index of the next record across all files
	skipTo       uint64 // index of the current file's first record that is not skipped
	records      int

	features   column[float32]
	labels     column[int32]   // empty if the label is numeric
	targets    column[float32] // empty if the label is a class
	categories column[uint32]  // indexes into keys
	bags       column[uint32]  // see Table.bags
	bagEnd     uint32          // last value of bags
	keys       []uint64
	keyIndex   sparse.Index // maps a key to its index in keys
}

func newBuilder(d Dataset) (*builder, error) {
	values := len(d.Schema.Features) + len(d.Schema.Categories)
	if d.Records < 0 || values == 0 || d.Records > maxTableBytes/4/(values+1) {
		return nil, fmt.Errorf("dataset: %d records with %d features exceed the limit of %d GiB", d.Records, values, maxTableBytes>>30)
	}
	categories, err := d.Schema.ParseCategories(d.Schema.Categories)
	if err != nil {
		return nil, err
	}
	return &builder{dataset: d, categoryDefs: categories, classes: newClassIndex(d.Schema.Edition, d.Schema.Classes)}, nil
}

// readFiles decodes all records of the dataset.
func (b *builder) readFiles(ctx context.Context, open Opener) error {
	if hasLists(b.categoryDefs) {
		if _, err := b.bags.extend(1); err != nil { // The first bag starts at offset 0.
			return err
		}
	}
	bad := &badRecords{allowed: b.dataset.BadRecords}
	for _, f := range b.dataset.Files {
		if b.skipTo = b.nextRecord + uint64(f.Skip); f.Skip > 0 && f.Skip == f.Records {
			b.nextRecord = b.skipTo
			continue
		}
		if _, err := scan(ctx, open, f, b.dataset.rules(), b.binder(bad), b.add); err != nil {
			return err
		}
	}
	if b.records != b.dataset.Records {
		err := fmt.Errorf("dataset: record count mismatch: the files have %d records, expected %d", b.records, b.dataset.Records)
		if len(bad.messages) > 0 {
			err = fmt.Errorf("%w; some records are invalid: %s", err, strings.Join(bad.messages, "; "))
		}
		return err
	}
	return b.sortKeys()
}

// binder returns a function that binds a file's layout to the columns of the schema.
func (b *builder) binder(bad *badRecords) func(*layout) error {
	schema := &b.dataset.Schema
	columns := schema.Numeric()
	names, optional := make([]string, len(columns)), make([]bool, len(columns))
	for i, f := range columns {
		names[i], optional[i] = f.Name, f.Missing != nil
	}
	return func(l *layout) error {
		l.threshold, l.classify, l.bad, l.optional = schema.Threshold, b.classify, bad, optional
		l.classes, l.quantities = schema.Classes, schema.Quantities
		l.numericLabels = slices.Contains(schema.Quantities, schema.Label)
		return errors.Join(l.bind(schema.Label, schema.IsNumber(), names), l.bindCategories(b.categoryDefs))
	}
}

func (b *builder) classify(class string) (int32, error) {
	number, known := b.classes.find(class)
	if !known {
		return 0, fmt.Errorf("%s is not one of the dataset's %d classes", excerpt(class), len(b.dataset.Schema.Classes))
	}
	return number, nil
}

// add appends the selected records of a block to the table.
func (b *builder) add(b2 *block) error {
	first := b.nextRecord
	b.nextRecord += uint64(b2.rows)
	if first < b.skipTo {
		b2.filter(func(row int) bool { return first+uint64(row) >= b.skipTo })
	}
	b2.keep(b.dataset.Selection, max(first, b.skipTo))
	if b.records += b2.rows; b.records > b.dataset.Records {
		return fmt.Errorf("record count mismatch: the files have more than the expected %d records", b.dataset.Records)
	}
	if err := b.addNumbers(b2); err != nil {
		return err
	}
	if err := b.addBags(b2.counts); err != nil {
		return err
	}
	return b.addKeys(b2.keys)
}

// addNumbers normalizes and appends the features and the label.
func (b *builder) addNumbers(b2 *block) error {
	schema := &b.dataset.Schema
	labels, err := b.labels.extend(len(b2.classes))
	if err != nil {
		return err
	}
	copy(labels, b2.classes)
	features, err := b.features.extend(b2.rows * len(schema.Features))
	if err != nil {
		return err
	}
	if schema.Target != nil { // A numeric label follows the features.
		targets, err := b.targets.extend(b2.rows)
		if err != nil {
			return err
		}
		raw := len(b2.features) / max(b2.rows, 1)
		for row := range targets {
			targets[row] = schema.Target.Normalize(b2.features[(row+1)*raw-1])
		}
		if !kernel.Finite(targets) {
			return errors.New("cannot normalize the labels: a label is too large and overflows float32")
		}
	}
	schema.Normalize(features, b2.features)
	if !kernel.Finite(features) {
		return errors.New("cannot normalize the features: a value is too large and overflows float32")
	}
	return nil
}

// addBags converts the key counts of list categories to end offsets and appends them.
func (b *builder) addBags(counts []uint32) error {
	bags, err := b.bags.extend(len(counts))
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

// addKeys appends the index of each key. A new key gets the next free index.
func (b *builder) addKeys(keys []uint64) error {
	indexes, err := b.categories.extend(len(keys))
	if err != nil {
		return err
	}
	b.keyIndex.FindAll(indexes, keys)
	for i, index := range indexes {
		if index != sparse.NoPlace {
			continue
		}
		index, isNew := b.keyIndex.Insert(keys[i])
		if isNew {
			b.keys = append(b.keys, keys[i])
		}
		indexes[i] = uint32(index)
	}
	return nil
}

// sortKeys sorts the keys and remaps their indexes, so that sorting by index also sorts by key.
func (b *builder) sortKeys() error {
	b.keyIndex = sparse.Index{}
	order := make([]uint32, len(b.keys))
	for i := range order {
		order[i] = uint32(i)
	}
	slices.SortFunc(order, func(x, y uint32) int { return cmp.Compare(b.keys[x], b.keys[y]) })
	sorted, remap := make([]uint64, len(order)), make([]uint32, len(order))
	for to, from := range order {
		sorted[to], remap[from] = b.keys[from], uint32(to)
	}
	b.keys = sorted
	return b.categories.rewrite(func(values []uint32) {
		for i, index := range values {
			values[i] = remap[index]
		}
	})
}

// reserve preallocates memory for all records.
func (b *builder) reserve() {
	schema, records := &b.dataset.Schema, b.dataset.Records
	b.features.values = make([]float32, 0, records*len(schema.Features))
	b.categories.values = make([]uint32, 0, records*len(schema.Categories))
	if schema.IsNumber() {
		b.targets.values = make([]float32, 0, records)
	} else {
		b.labels.values = make([]int32, 0, records)
	}
}

func hasLists(categories []model.Category) bool {
	return slices.ContainsFunc(categories, model.Category.IsList)
}
