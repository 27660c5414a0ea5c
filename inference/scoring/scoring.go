// Package scoring is the interface through which offline steps use native and imported models. It maps named columns to
// class probabilities or a number. The results equal those of serving.
//
// Start with Model. Native and Imported implement it, and a BatchBuilder fills a Batch from the records of a table.
package scoring

import (
	"context"

	"github.com/weir-ml/weir/model"
)

// Model predicts from the raw values of named columns. It is safe for concurrent use.
type Model interface {
	// Info describes the model. The caller must not modify its slices.
	Info() Info
	// Predict neither modifies nor retains b. A *model.RecordError identifies a record that the model rejects.
	Predict(ctx context.Context, b Batch) (Predictions, error)
}

// Info describes the inputs and the task of a model.
type Info struct {
	// Inputs are the columns that the model reads. A column appears twice if it is read as a number and as a string.
	Inputs []Input
	// Label is the column that the model predicts. It is empty if that is unknown.
	Label string
	// Labels lists the labels if there are several. The model then predicts one number for each.
	Labels []string
	// Classes are the values of the label in the order of their probabilities. They are nil for regression.
	Classes []string
	// Fields is set for a Model from ImportedRaw. It describes the values in Predictions.Fields.
	Fields []model.Port
	// UnlistedClasses reports that the classes of an imported model are listed in its file but not in its description.
	// The description therefore cannot hold a Decision.
	UnlistedClasses bool
	// HasClassIDs reports that the model's file gives each class its position as an ID, which a label may hold instead of the name.
	HasClassIDs bool
	// Durations is model.Schema.Durations. It is nil for an imported model.
	Durations map[string]string
	// TakesFiles reports whether an input is the content of a file.
	TakesFiles bool
	// JSON names the Verbatim inputs that must be read as JSON text; see dataloader.Source.JSON.
	JSON []string
	// Decision, if not nil, determines the predicted class. Its class is an index into Classes.
	Decision *model.Decision
	// Digest is the digest that the model has, or will have, in the registry.
	Digest string
	// Cost is a rough estimate of the multiplications per record.
	Cost int64
	// Double reports whether predictions have float64 precision. Otherwise they convert to float32 exactly.
	Double bool
	// Alignment, if not 0, is the number of records that the model pads to a common length. Padding affects rounding, so
	// results are reproducible only if batches end at multiples of it.
	Alignment int
}

// Width returns the number of values that the model predicts for each record.
func (i Info) Width() int { return max(len(i.Classes), len(i.Labels), 1) }

// Columns returns the names of the inputs.
func (i Info) Columns() []string {
	names := make([]string, len(i.Inputs))
	for j, input := range i.Inputs {
		names[j] = input.Name
	}
	return names
}

// Input is a column that a model reads.
type Input struct {
	Name string
	Type Type
}

// Type specifies how the fields of a column are converted for a model.
type Type int

// The types. Float32 and Float64 use Column.Numbers, and the others Column.Strings.
const (
	Float32  Type = iota // a number, rounded once to float32
	Float64              // a number
	Category             // a string in the canonical form of datasets
	Verbatim             // a text as it is written, or the content of a file; it may be large
	String               // a short string as it is written
)

// Batch holds records by column, so that replacing one column does not copy the others.
type Batch struct {
	Rows int
	// Columns has one entry for each of Info.Inputs.
	Columns []Column
}

// Slice returns the records [first, end) without copying them.
func (b Batch) Slice(first, end int) Batch {
	part := Batch{Rows: end - first, Columns: make([]Column, len(b.Columns))}
	for i, c := range b.Columns {
		if c.Strings != nil {
			part.Columns[i].Strings = c.Strings[first:end]
		} else {
			part.Columns[i].Numbers = c.Numbers[first:end]
		}
	}
	return part
}

// Column holds one value per record, in one of its two slices.
type Column struct {
	Numbers []float64 // NaN is a missing value
	Strings []string
}

// Select returns a new column with the values of the given records.
func (c Column) Select(records []int) Column {
	return Column{Numbers: gather(c.Numbers, records), Strings: gather(c.Strings, records)}
}

func gather[T any](values []T, indexes []int) []T {
	if values == nil {
		return nil
	}
	selected := make([]T, len(indexes))
	for i, index := range indexes {
		selected[i] = values[index]
	}
	return selected
}

// Predictions is the result for a batch.
type Predictions struct {
	// Values has Info.Width values per record: the probability of each class, or a number in the units of the label.
	Values []float64
	// Classes has the predicted class of each record, as an index into Info.Classes. It is nil for regression.
	Classes []int32
	// Items replaces Values for a Model from Top. It has the best items of each record, best first.
	Items [][]Item
	// Fields replaces Values for a Model from ImportedRaw. It has the fields of each record as text, with a tensor as nested
	// JSON lists. IsFinite reports for each record whether all its numbers are finite.
	Fields   [][]string
	IsFinite []bool
	// Categorical counts the categorical values in the batch, and Unknown those that the model never saw in training.
	// Both are 0 if the model does not report them.
	Categorical, Unknown int
	// Categories has the same counts for each category. It is nil if there are no such counts, and for a catalog.
	Categories []CategoryCount
}

// CategoryCount counts the values of one category, and those that the model does not know.
type CategoryCount struct{ Values, Unknown int }
