package dataloader

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader/datasize"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// sampleMargin divides the lowest value in the samples to give a lower bound for the records that were not sampled.
const sampleMargin = 2

// EstimateSize estimates the size of d.Files from a few megabytes of them. It returns the zero Set, without reading, if
// File.Bytes shows that they are small. It also does so if they cannot be sampled; Divide then reports any problem.
//
// The number of records is exact for Parquet. Otherwise only uncompressed lines of text yield lower bounds, because only
// they can be sampled at any position.
func (d Description) EstimateSize(ctx context.Context, open Opener) datasize.Set {
	if totalBytes(d.Files) < datasize.MinBytes {
		return datasize.Set{}
	}
	s, err := d.newSampledSplitter(ctx, open)
	if err != nil {
		return datasize.Set{}
	}
	e := estimator{open: open, files: d.Files, rules: s.rules(), categories: s.categories, binder: s.extraPass}
	size, err := e.estimate(ctx)
	if err != nil {
		return datasize.Set{}
	}
	size.Records.AtLeast = max(size.Records.AtLeast-float64(d.BadRecords), 0)
	size.Columns = len(s.features) + len(s.categories) + len(s.raw)
	return size
}

// newSampledSplitter returns a splitter whose columns come from the start of the largest file. It may have fewer features
// than that of Divide.
func (d Description) newSampledSplitter(ctx context.Context, open Opener) (*splitter, error) {
	d, err := d.withTasks()
	if err != nil {
		return nil, err
	}
	largest := slices.MaxFunc(d.Files, func(a, b File) int { return int(a.Bytes - b.Bytes) })
	format, err := largest.format()
	if err != nil {
		return nil, err
	}
	d.Files = []File{largest}
	if format != formatParquet {
		head, _, err := readHead(ctx, open, largest)
		if err != nil {
			return nil, err
		}
		open, d.Files[0] = inMemory(largest, head)
	}
	if d.Categories, err = d.resolveCategories(ctx, open); err != nil {
		return nil, err
	}
	categories, err := model.Schema{Edition: d.Edition, Zone: d.Zone}.ParseCategories(d.Categories)
	if err != nil {
		return nil, err
	}
	d.Ignore = slices.Concat(d.Ignore, d.Text)
	s := newSplitter(d, categories, false, &tabular.BadRecords{Allowed: d.BadRecords})
	if s.raw, err = d.rawColumns(format, categories); err != nil {
		return nil, err
	}
	for _, c := range largest.options().Constants {
		s.unusable = append(s.unusable, c.Name)
	}
	if formatNamed(format).has(headerless) {
		if err := s.discoverColumns(ctx, open, d.Files, format); err != nil {
			return nil, err
		}
	}
	e := estimator{rules: s.rules(), binder: func() func(*tabular.Layout) error { return s.bindLayout }}
	_, err = e.count(ctx, open, d.Files[0], 1) // Binding determines the features.
	return s, err
}

// EstimateSize returns the size of the dataset. It samples the files only if they are large and have lists, and omits the
// length of the lists if that fails.
func (d Dataset) EstimateSize(ctx context.Context, open Opener) datasize.Set {
	size := datasize.Set{Records: datasize.Exactly(d.Records), Columns: len(d.Schema.Features) + len(d.Schema.Categories) + len(d.Schema.Raw)}
	if totalBytes(d.Files) < datasize.MinBytes {
		return size
	}
	b, err := newBuilder(d)
	if err != nil || !hasLists(b.categoryDefs) {
		return size
	}
	binder := func() func(*tabular.Layout) error { return b.binder(&tabular.BadRecords{Allowed: d.BadRecords}) }
	e := estimator{open: open, files: d.Files, rules: d.rules(), categories: b.categoryDefs, binder: binder}
	if sampled, err := e.estimate(ctx); err == nil {
		size.IDs = sampled.IDs
	}
	return size
}

func totalBytes(files []File) (total int64) {
	for _, f := range files {
		total += f.Bytes
	}
	return total
}

// estimator extrapolates the records and the categorical values of files from samples.
type estimator struct {
	open       Opener
	files      []File
	rules      tabular.Rules
	categories []model.Category
	// binder returns the function that binds the layout of one sample.
	binder func() func(*tabular.Layout) error
}

// sample is a part of a file. bytes is its size in the file, which may be compressed.
type sample struct{ records, ids, bytes float64 }

func (e *estimator) estimate(ctx context.Context) (size datasize.Set, err error) {
	samples, isSpread := e.spreadSamples(ctx)
	if !isSpread {
		if samples, err = e.headSamples(ctx); err != nil {
			return size, err
		}
	}
	var density, ids float64 // sums of the records and of the categorical values per byte
	minDensity, minIDs := math.Inf(1), math.Inf(1)
	for _, s := range samples {
		density += s.records / s.bytes
		ids += s.ids / s.bytes
		minDensity = min(minDensity, s.records/s.bytes)
		minIDs = min(minIDs, s.ids/max(s.records, 1))
	}
	if density == 0 {
		return size, errNoSample
	}
	total := float64(totalBytes(e.files))
	size.Records.Likely = total * density / float64(len(samples))
	if isSpread {
		size.Records.AtLeast = total * minDensity / sampleMargin
	}
	if hasLists(e.categories) {
		scalars := slices.DeleteFunc(slices.Clone(e.categories), func(c model.Category) bool { return c.IsList() || c.IsElapsed() })
		size.IDs = datasize.Estimate{Likely: ids / density, AtLeast: float64(len(scalars))}
		if isSpread {
			size.IDs.AtLeast = max(size.IDs.AtLeast, minIDs/sampleMargin)
		}
	}
	if format, _ := e.files[0].format(); format == formatParquet { // The samples have shown that the format is known.
		records, err := e.countRows(ctx)
		size.Records = datasize.Exactly(records)
		return size, err
	}
	return size, nil
}

// countRows returns the number of rows in Parquet files.
func (e *estimator) countRows(ctx context.Context) (rows int, err error) {
	for _, f := range e.files {
		in, err := openInput(ctx, e.open, f, e.rules)
		if err != nil {
			return 0, err
		}
		r, err := in.newReader()
		in.close()
		if err != nil {
			return 0, err
		}
		if file, ok := r.(*parquet.Reader); ok { // An empty file has no reader.
			rows += int(file.NumRows())
		}
	}
	return rows, nil
}

// count decodes a file until it has at least limit records.
func (e *estimator) count(ctx context.Context, open Opener, f File, limit float64) (s sample, err error) {
	in, err := openInput(ctx, open, f, e.rules)
	if err != nil {
		return s, err
	}
	defer in.close()
	err = in.decode(ctx, open, f, e.binder(), func(b *tabular.Block) error {
		s.records += float64(b.Rows)
		s.ids += float64(len(b.Keys))
		if s.records >= limit {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return s, nil
	}
	return s, err
}

// countContent decodes content as if it were the file f.
func (e *estimator) countContent(ctx context.Context, f File, content []byte) (sample, error) {
	open, f := inMemory(f, content)
	return e.count(ctx, open, f, math.Inf(1))
}

// inMemory returns a file with the name and the options of f but other content, and its opener.
func inMemory(f File, content []byte) (Opener, File) {
	open := func(context.Context, string) (Input, error) { return memoryInput{bytes.NewReader(content)}, nil }
	return open, File{Path: f.Path, Options: f.Options}
}
