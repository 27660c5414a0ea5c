package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// columnList is the deduplicated list of columns that a set of formulas reads.
type columnList []string

// add adds the columns of a formula and returns their indices in the list.
func (l *columnList) add(f *formula.Formula) (indices []int) {
	for _, column := range f.Columns() {
		index := slices.Index(*l, column.Name)
		if index < 0 {
			index = len(*l)
			*l = append(*l, column.Name)
		}
		indices = append(indices, index)
	}
	return indices
}

// row is a record with the context that formulas need.
type row struct {
	fields []string
	// origins has one entry per field, which is nil unless a formula reads the field as a string.
	origins []*formula.Origin
	// wrapErr prefixes an error with the file, line and column of a field.
	wrapErr func(index int, err error) error
}

// boundFormula is a formula whose columns are resolved to indices in a record.
type boundFormula struct {
	*formula.Formula
	indices []int
	fields  []formula.Value // the fields of the last record
	notes   *Notes          // for warnIfAmbiguous; nil after the warning
}

// bind parses a formula and adds its columns to the list.
func (l *columnList) bind(text string) (*boundFormula, error) {
	f, err := formula.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", text, err)
	}
	return &boundFormula{Formula: f, indices: l.add(f), fields: make([]formula.Value, len(f.Columns()))}, nil
}

// read parses the formula's fields of a record into f.fields.
func (f *boundFormula) read(r row, markers *model.Markers) (err error) {
	for i, column := range f.Columns() {
		index := f.indices[i]
		f.fields[i], err = typedValue(r.fields[index], column, r.origins[index], markers)
		if err != nil {
			return r.wrapErr(index, err)
		}
	}
	return nil
}

// evaluate returns the value of a per-record formula.
func (f *boundFormula) evaluate(r row, markers *model.Markers) (formula.Value, error) {
	if err := f.read(r, markers); err != nil {
		return formula.Value{}, err
	}
	v := f.Eval(f.fields)
	if !v.Is && v.Err() == nil && f.notes != nil {
		f.warnIfAmbiguous(r)
	}
	return v, f.locate(r, v.Err())
}

// locate prefixes a formula error with the location of the offending field. An error in a computed value gets the
// location of the first column.
func (f *boundFormula) locate(r row, err error) error {
	if err == nil || len(f.indices) == 0 {
		return err
	}
	i := -1
	if failed := (*formula.Error)(nil); errors.As(err, &failed) && failed.Origin != nil {
		i = slices.IndexFunc(f.indices, func(index int) bool { return r.origins[index] == failed.Origin })
	}
	return r.wrapErr(f.indices[max(i, 0)], err)
}

// typedValue parses a field for a column of a formula.
func typedValue(text string, column formula.Column, origin *formula.Origin, markers *model.Markers) (formula.Value, error) {
	if column.Kind == formula.Number {
		return numberValue(text, column.Name, markers)
	}
	v, err := fieldValue(text, column.Kind, markers)
	switch {
	case column.Kind != formula.Text:
		return v, err
	case !v.Is && origin.IsText() && text != "": // An earlier formula produced this string.
		return formula.Field(text, origin), nil
	case !v.Is:
		return formula.Marker(text), nil
	}
	// In a column of numbers or times, "?" is a missing value, unless the formula treats the column as strings.
	if column.Free && origin.Type != nil && markers.Placeholder(strings.TrimSpace(text)) {
		if t, err := origin.Type(); err != nil || t.Numbers || t.Times {
			return formula.Value{}, err
		}
	}
	return formula.Field(text, origin), nil
}

// numberValue parses a field as a number. If the field is a time, the error suggests fixing the formula, which is the
// likelier mistake.
func numberValue(text, column string, markers *model.Markers) (formula.Value, error) {
	v, err := dataloader.ExactQuantity(text, markers)
	if number := model.BooleanAsInteger(text); err != nil && number != text {
		return dataloader.ExactQuantity(number, markers)
	}
	if err != nil && model.IsQuantity(strings.TrimSpace(text)) {
		return v, fmt.Errorf("%.40q is a time, not a number; if the column holds times, compute with seconds(%s), "+
			"the seconds since 1970", text, reference(column))
	}
	return v, err
}

// reference returns the formula syntax that refers to a column.
func reference(column string) string {
	if f, err := formula.Parse(column); err == nil && len(f.Columns()) == 1 && f.Columns()[0].Name == column {
		return column
	}
	return fmt.Sprintf("column(%q)", column)
}

// warnIfAmbiguous warns if the last record has "NA" in a text column, where it may be a real value (such as Namibia's
// country code) rather than a missing one.
func (f *boundFormula) warnIfAmbiguous(r row) {
	for i, column := range f.Columns() {
		origin := r.origins[f.indices[i]]
		if v := f.fields[i]; v.Is || v.Text != model.AmbiguousMarker || origin == nil || origin.Type == nil {
			continue
		}
		if t, err := origin.Type(); err == nil && !t.Numbers && !t.Times {
			f.notes.Notef(`%s: %q in column %s is read as a missing value, so such records have no result; `+
				"if it is a real value, write text(%s)", f, model.AmbiguousMarker, column.Name, reference(column.Name))
			f.notes = nil
			return
		}
	}
}

// fieldValue parses a field as the given kind of value.
func fieldValue(text string, kind formula.Kind, markers *model.Markers) (formula.Value, error) {
	if kind == formula.Number {
		x, err := dataloader.Quantity(text, markers)
		return formula.Value{Number: x, Is: x == x && err == nil}, err
	}
	if markers.Missing(strings.TrimSpace(text), kind == formula.Truth) {
		return formula.Value{}, nil
	}
	if kind == formula.Text {
		return formula.Value{Text: text, Is: true}, nil
	}
	switch model.PlainValue(text) {
	case "1":
		return formula.Value{Number: 1, Is: true}, nil
	case "0":
		return formula.Value{Is: true}, nil
	}
	return formula.Value{}, fmt.Errorf("%.40q is neither true nor false", text)
}

// columnTypes detects the types of a table's columns. That takes an extra pass over the table, which runs at most
// once, and only when a formula or a sort depends on a type.
type columnTypes struct {
	markers model.Markers
	names   []string // the names of the columns that have an origin
	origins []*formula.Origin
	detect  func() ([]formula.Type, error)
	err     error // the error of the extra pass
}

func newColumnTypes(ctx context.Context, open dataloader.Opener, source dataloader.Source) *columnTypes {
	c := &columnTypes{markers: source.Markers()}
	c.detect = sync.OnceValues(func() (types []formula.Type, err error) {
		types, c.err = source.Types(ctx, open, c.names)
		return types, c.err
	})
	return c
}

// origin returns the formula.Origin of a column. All calls must precede the evaluation of the first record.
func (c *columnTypes) origin(name string) *formula.Origin {
	if i := slices.Index(c.names, name); i >= 0 {
		return c.origins[i]
	}
	i := len(c.names)
	origin := newOrigin(&c.markers, func() (formula.Type, error) {
		types, err := c.detect()
		return types[i], err
	})
	c.names, c.origins = append(c.names, name), append(c.origins, origin)
	return origin
}

func newOrigin(markers *model.Markers, typeOf func() (formula.Type, error)) *formula.Origin {
	parseNumber := func(text string) (formula.Value, error) { return dataloader.ExactQuantity(text, markers) }
	return &formula.Origin{Type: typeOf, Number: parseNumber}
}

// knownOrigin returns the origin of a column whose type needs no detection.
func knownOrigin(markers *model.Markers, t formula.Type) *formula.Origin {
	return newOrigin(markers, func() (formula.Type, error) { return t, nil })
}
