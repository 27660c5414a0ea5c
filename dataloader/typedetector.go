package dataloader

import (
	"context"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// TypeDetector infers the type of a column for formulas. It parses values as Inspect does, and infers the order of day,
// month and year as Divide does.
type TypeDetector struct{ column columnProfiler }

// NewTypeDetector returns a detector without any values.
func NewTypeDetector(markers *model.Markers) *TypeDetector {
	return &TypeDetector{newColumnProfiler("", tabular.MaxColumns, markers)} // Claiming the maximum width minimizes the samples.
}

// Add adds the next value of the column.
func (d *TypeDetector) Add(text string) { d.column.add(text, func(error) string { return "unused" }) }

// Type returns the type of the majority of the values. Other values then cause errors, instead of making the whole
// column compare as strings.
func (d *TypeDetector) Type() formula.Type {
	c := &d.column
	t := formula.Type{Numbers: 2*c.numNumbers > c.numPresent}
	t.Times = !t.Numbers && 2*c.times.count() > c.numPresent
	var column Column
	c.times.describe(&column)
	for _, order := range column.Orders {
		t.Orders = append(t.Orders, datetime.Order(order))
	}
	return t
}

// Types reads the table and returns the types of the given columns.
func (s Source) Types(ctx context.Context, open Opener, columns []string) ([]formula.Type, error) {
	markers := s.Markers()
	detectors := make([]*TypeDetector, len(columns))
	for i := range detectors {
		detectors[i] = NewTypeDetector(&markers)
	}
	err := s.Read(ctx, open, columns, func(fields []string, _ *Place) error {
		for i, text := range fields {
			detectors[i].Add(text)
		}
		return nil
	})
	types := make([]formula.Type, len(columns))
	for i, d := range detectors {
		types[i] = d.Type()
	}
	return types, err
}

// ExactQuantity parses a number like Quantity, but keeps all digits of an integer of up to 64 bits.
func ExactQuantity(text string, markers *model.Markers) (formula.Value, error) {
	x, err := Quantity(text, markers)
	if err != nil {
		return formula.Value{}, err
	}
	const fewestDigits = 16 // shortest integer that a float64 may round
	if len(text) >= fewestDigits {
		if amount := model.Amount(text); amount != "" {
			text = amount
		}
	}
	return formula.Exact(x, text), nil
}
