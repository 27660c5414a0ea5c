package scoring

import (
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
)

// BatchBuilder collects the records of a dataloader.Source in batches.
type BatchBuilder struct {
	inputs  []Input
	markers model.Markers
	batch   Batch
}

// NewBatchBuilder returns a builder for a model's inputs. markers are the source's missing-value markers.
func NewBatchBuilder(info Info, markers model.Markers) *BatchBuilder {
	return &BatchBuilder{inputs: info.Inputs, markers: markers, batch: Batch{Columns: make([]Column, len(info.Inputs))}}
}

// Add appends a record whose last fields are those of Info.Columns. The builder is unusable after an error.
func (b *BatchBuilder) Add(fields []string, at *dataloader.Place) error {
	first := len(fields) - len(b.inputs)
	for i, input := range b.inputs {
		column, text := &b.batch.Columns[i], fields[first+i]
		switch input.Type {
		case Verbatim, String:
			column.Strings = append(column.Strings, text)
		case Category:
			column.Strings = append(column.Strings, at.Plain(first+i, text))
		case Float64:
			x, err := dataloader.Quantity(model.BooleanAsInteger(text), &b.markers)
			if err != nil {
				return at.Wrong(first+i, err)
			}
			column.Numbers = append(column.Numbers, x)
		case Float32:
			x, err := at.Number(first+i, text)
			if err != nil {
				return err
			}
			column.Numbers = append(column.Numbers, float64(x))
		}
	}
	b.batch.Rows++
	return nil
}

// Rows returns the number of records added since the last Take.
func (b *BatchBuilder) Rows() int { return b.batch.Rows }

// Take returns the records added so far, and starts a new batch.
func (b *BatchBuilder) Take() Batch {
	batch := b.batch
	b.batch = Batch{Columns: make([]Column, len(b.inputs))}
	for i, c := range batch.Columns { // The next batch is likely to be as large.
		b.batch.Columns[i] = Column{Numbers: slices.Grow([]float64(nil), len(c.Numbers)), Strings: slices.Grow([]string(nil), len(c.Strings))}
	}
	return batch
}
