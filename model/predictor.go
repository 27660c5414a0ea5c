package model

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/sparse"
)

const (
	// predictedRows is the number of records per block: enough for efficient kernels, with little memory.
	predictedRows = 256
	// maxNamedRows is the number of embedding lookups after which a block ends early, since lists can be very long.
	maxNamedRows = 1 << 16
	// minRepeatingRows is the number of records from which finding their repeated keys costs less than looking them up in a
	// table that is not in memory.
	minRepeatingRows = 64
)

// Predictor computes predictions from raw records: unnormalized numbers and strings. Serving and batch prediction both
// use it, so a request and a line of a file get the same result. It is safe for concurrent use.
type Predictor struct {
	Bundle *Bundle
	Model  *Model
	// Numeric are the features that read a numeric column.
	Numeric []Feature
	// Categories are the model's categorical features, and Columns the columns that they read.
	Categories []Category
	Columns    []string
	// Raw are the columns that the model's program receives unparsed.
	Raw []string
	// Markers are the strings that denote a missing value.
	Markers Markers
	// Query computes the query vectors of a model with a catalog. It is nil for other models.
	Query   *Predictor
	elapsed []string  // see ElapsedColumns
	scratch sync.Pool // holds *scratch values
}

// Records is the input of a Predictor.
type Records struct {
	Count int
	// Features holds the values of Predictor.Numeric in row-major order. NaN means missing.
	Features []float32
	// Columns holds, for each of Predictor.Columns and then each of Predictor.Raw, the value of every record.
	Columns [][]string
	// Shared lists indices of Columns whose value is the same in all records, so that their rows are read only once.
	Shared []int
}

// RecordError identifies an invalid value in a record.
type RecordError struct {
	Record int // 0-based
	// Column is empty if a program rejected the record as a whole.
	Column string
	// IsNumber distinguishes a numeric input from a categorical one.
	IsNumber bool
	Err      error
}

func (e *RecordError) Error() string {
	if e.Column == "" {
		return e.Err.Error()
	}
	return fmt.Sprintf("column %s: %v", e.Column, e.Err)
}

func (e *RecordError) Unwrap() error { return e.Err }

// scratch holds the buffers of one Predict call.
type scratch struct {
	workspace *Workspace
	keys      *Keys // nil for a model without categories, as are the next four fields
	rowKeys   []uint64
	counts    []uint32 // number of keys per category and record
	unknown   []int    // indices of the keys that have no row
	fields    []string
	times     []float64 // see Keys.AppendTimes
	batch     Batch
	selection sparse.Selection
	broadcast broadcast
	lookup    Lookup
	isUnknown []bool // the result of lookup

	addUnknown func(index int) // appends to unknown; created once, because it escapes to the heap
}

// NewPredictor returns a Predictor for a bundle and its model.
func NewPredictor(bundle *Bundle, m *Model) (*Predictor, error) {
	if m.ownLoss {
		return nil, ErrNoPredictions
	}
	categories, err := bundle.Schema.ParseCategories(bundle.Schema.Categories)
	if err != nil {
		return nil, err
	}
	if m.Tables() == nil {
		categories = nil // A program may ignore the categories of its data.
	}
	p := &Predictor{
		Bundle: bundle, Model: m, Categories: categories, Columns: Columns(categories), Numeric: bundle.Schema.Numeric(), Markers: bundle.Schema.Markers(),
		Raw: bundle.Schema.RawNames(), elapsed: ElapsedColumns(categories),
	}
	p.scratch.New = p.newScratch
	if m.towers != nil {
		return p, p.useCatalog()
	}
	return p, nil
}

// newScratch binds the categories to the columns in the order of p.Columns.
func (p *Predictor) newScratch() any {
	s := &scratch{workspace: NewWorkspace()}
	s.workspace.Use(p.Bundle.Network)
	s.addUnknown = func(index int) { s.unknown = append(s.unknown, index) }
	if len(p.Columns) > 0 {
		// Binding cannot fail, because p.Columns comes from the same categories.
		s.keys, _ = BindCategories(p.Categories, func(name string) (int, error) { return slices.Index(p.Columns, name), nil })
		s.keys.UseMarkers(p.Markers, p.Bundle.Schema.Quantities)
		s.fields = make([]string, len(p.Columns))
	}
	return s
}

// CheckNumbers replaces missing-value markers with NaN, in place. It returns a *RecordError for an infinite value, or a
// missing one that the model requires.
func (p *Predictor) CheckNumbers(features []float32) error {
	if p.Markers.HasNumbers() {
		for i, value := range features {
			if p.Markers.MissingNumber(value) {
				features[i] = float32(math.NaN())
			}
		}
	}
	if trees := p.Bundle.Trees(); trees != nil {
		if i, err := trees.Forest().Offset.Check(features, len(p.Numeric)); err != nil {
			return &RecordError{Record: i / len(p.Numeric), Column: p.Numeric[i%len(p.Numeric)].Name, IsNumber: true, Err: err}
		}
	}
	if kernel.Finite(features) {
		return nil
	}
	for i, value := range features {
		f := &p.Numeric[i%len(p.Numeric)]
		invalid := &RecordError{Record: i / len(p.Numeric), Column: f.Name, IsNumber: true}
		switch {
		case math.IsInf(float64(value), 0):
			invalid.Err = ErrInfinite
			return invalid
		case value != value && !f.Optional():
			invalid.Err = ErrNoValue
			return invalid
		}
	}
	return nil
}

// Errors of CheckNumbers, wrapped in a RecordError.
var (
	ErrInfinite = fmt.Errorf("the value is infinite")
	ErrNoValue  = fmt.Errorf("the value is missing, and the model was trained without imputation; see the 'missing' setting of the split step")
)

// Predict writes each record's class probabilities or predicted number to out. If unknown is non-nil, it is called for
// each block of records, with the number of values per record and category, and the ascending indices of the values
// that the model never saw. The error is a *RecordError, or comes from ctx, the RowReader or the Network.
func (p *Predictor) Predict(ctx context.Context, r Records, out []float32, unknown func(counts []uint32, indices []int)) error {
	if p.Query != nil {
		return p.scorePairs(ctx, r, out, unknown)
	}
	outputs := p.Model.NumOutputs()
	c := p.scratch.Get().(*scratch)
	defer p.scratch.Put(c)
	rows := predictedRows
	if p.Model.Prepares() {
		rows = PreparedRows
	}
	defer func() { clear(c.batch.Raw[:cap(c.batch.Raw)]) }() // The pool must not keep a request's files alive.
	broadcasts, err := c.broadcast.begin(ctx, p, c, r)
	if err != nil {
		return err
	}
	c.batch.isShared = nil
	if broadcasts {
		c.batch.isShared = c.broadcast.isShared
	}
	for first, end := 0, 0; first < r.Count; first = end {
		err := ctx.Err()
		if err != nil {
			return fmt.Errorf("predict: %w", err)
		}
		end = min(first+rows, r.Count)
		if c.keys != nil {
			if broadcasts {
				end, err = c.broadcast.lookupRows(ctx, p, c, r, first, end)
			} else {
				end, err = p.lookupRows(ctx, c, r, first, end)
			}
			if err != nil {
				return err
			}
			if unknown != nil {
				unknown(c.counts, c.unknown)
			}
		}
		p.setFeatures(c, r, first, end)
		c.batch.Raw = c.batch.Raw[:0]
		for i := first; i < end && len(p.Raw) > 0; i++ {
			for _, column := range r.Columns[len(p.Columns):] {
				c.batch.Raw = append(c.batch.Raw, column[i])
			}
		}
		if err := p.Model.Predict(c.workspace, p.Bundle.Parameters, c.batch, out[first*outputs:end*outputs]); err != nil {
			if rejected, ok := errors.AsType[*RecordError](err); ok {
				rejected.Record += first
			}
			return err
		}
	}
	return nil
}

// PredictDecoded is Predict for the records of a dataset, without raw values or a catalog. The categories of b are the indexes
// of keys, in order.
func (p *Predictor) PredictDecoded(ctx context.Context, b Batch, keys []uint64, out []float32, unknown func(counts []uint32, indices []int)) error {
	c := p.newScratch().(*scratch)
	c.batch = Batch{Rows: b.Rows, Features: b.Features}
	if c.keys != nil {
		c.batch.Categories, c.batch.Bags, c.batch.ListWeights, c.rowKeys = b.Categories, b.Bags, b.ListWeights, keys
		if err := p.readRows(ctx, c, b.Rows, c.addUnknown); err != nil {
			return err
		}
		c.counts = slices.Repeat([]uint32{1}, b.Rows*len(p.Categories))
		for i := range max(len(b.Bags)-1, 0) {
			c.counts[i] = uint32(len(b.bag(i)))
		}
		unknown(c.counts, c.unknown)
	}
	return p.Model.Predict(c.workspace, p.Bundle.Parameters, c.batch, out)
}

// setFeatures writes the feature vectors of records [first, end) to c.batch. It must follow lookupRows.
func (p *Predictor) setFeatures(c *scratch, r Records, first, end int) {
	c.batch.Rows, c.batch.Features = end-first, sparse.Resize(c.batch.Features, (end-first)*p.Model.NumFeatures())
	p.Bundle.Schema.Normalize(c.batch.Features, r.Features[first*len(p.Numeric):end*len(p.Numeric)])
	p.Bundle.Schema.SetElapsed(c.batch.Features, p.elapsed, c.times)
}

// lookupRows loads the embedding rows of records [first, end) into c.batch. It returns where it stopped, which is
// before end if there are too many rows.
func (p *Predictor) lookupRows(ctx context.Context, c *scratch, r Records, first, end int) (int, error) {
	c.rowKeys = c.rowKeys[:0]
	c.counts = c.counts[:0]
	c.batch.ListWeights = c.batch.ListWeights[:0]
	c.times = c.times[:0]
	for i := first; i < end; i++ {
		for j, column := range r.Columns[:len(p.Columns)] {
			c.fields[j] = column[i]
		}
		var column int
		var err error
		if c.rowKeys, column, err = c.keys.Read(c.rowKeys, c.fields); err != nil {
			return i, &RecordError{Record: i, Column: p.Columns[column], Err: err}
		}
		c.counts, c.batch.ListWeights = c.keys.AppendCounts(c.counts), c.keys.AppendWeights(c.batch.ListWeights)
		c.times = c.keys.AppendTimes(c.times)
		if len(c.rowKeys) >= maxNamedRows {
			end = i + 1
		}
	}
	c.batch.Categories = c.batch.Categories[:0]
	for i := range c.rowKeys {
		c.batch.Categories = append(c.batch.Categories, uint32(i))
	}
	if c.keys.HasLists() {
		c.batch.Bags = append(c.batch.Bags[:0], 0)
		for i, count := range c.counts {
			c.batch.Bags = append(c.batch.Bags, c.batch.Bags[i]+count)
		}
	}
	c.unknown = c.unknown[:0]
	if end-first >= minRepeatingRows && p.Bundle.RowReader != nil && len(p.Model.tables) <= 1 {
		return end, p.readDistinctRows(ctx, c)
	}
	return end, p.readRows(ctx, c, end-first, c.addUnknown)
}

// readDistinctRows is readRows for a single table, but reads a repeated key once. It fills c.unknown.
func (p *Predictor) readDistinctRows(ctx context.Context, c *scratch) (err error) {
	if c.isUnknown, err = c.lookup.Load(ctx, p.Bundle.Table(), p.Model.dimension(), &c.batch, c.rowKeys, c.isUnknown); err != nil {
		return err
	}
	for i, row := range c.batch.Categories {
		if c.isUnknown[row] {
			c.unknown = append(c.unknown, i)
		}
	}
	return nil
}

// readRows sets the table of c.batch, whose categories are indices into c.rowKeys.
func (p *Predictor) readRows(ctx context.Context, c *scratch, records int, unknown func(index int)) error {
	if len(p.Model.tables) <= 1 {
		c.batch.Table = sparse.Resize(c.batch.Table, len(c.rowKeys)*p.Model.dimension())
		return p.Bundle.Table().ReadRows(ctx, c.batch.Table, c.rowKeys, unknown)
	}
	c.batch.Rows, c.batch.Selection = records, &c.selection
	p.Model.BeginSelection(&c.selection, len(c.rowKeys))
	p.Model.SelectRows(&c.selection, c.batch)
	c.selection.End()
	c.batch.Table = sparse.Resize(c.batch.Table, c.selection.Len)
	return c.selection.Read(c.batch.Table, c.rowKeys, p.Bundle.ReadTables(ctx), unknown)
}

// Class returns the index of the most probable class, or the first in case of a tie.
func Class(probabilities []float32) int { return argmax(probabilities) }
