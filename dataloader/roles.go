package dataloader

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
)

// LabelTimeColumn is the column that holds the time at which the labels of a deployment's logged record became final. In
// a file that has this column, no column whose name starts with "weir_" is a numeric feature.
const LabelTimeColumn = "weir_label_time"

// WithSchema returns the dataset encoded with the schema of a model. Weights and groups are properties of the data, so
// the dataset keeps its own.
func (d Dataset) WithSchema(schema model.Schema) Dataset {
	schema.Weight, schema.Group = d.Schema.Weight, d.Schema.Group
	d.Schema = schema
	return d
}

// parseWeight parses the formula of Schema.Weight.
func parseWeight(text string) (*formula.Formula, error) {
	f, err := formula.ParseNumber(text)
	if err == nil && f.IsAggregate() {
		err = errors.New("a weight is computed from one record, so it cannot use aggregates")
	}
	if err != nil {
		return nil, fmt.Errorf("weight: %s is neither a column nor a valid formula: %w", tabular.Excerpt(text), err)
	}
	return f, nil
}

// removeRoleColumns removes the group column from the features, and also the weight if it is a plain column. It quotes
// the name of a weight column, such as "sample weight", that would not otherwise parse as a reference to that column.
func (s *splitter) removeRoleColumns(l *tabular.Layout) error {
	if slices.Contains(l.Header, s.Weight) && s.Weight != "" && plainColumn(s.Weight) != s.Weight {
		s.Weight = fmt.Sprintf("column(%q)", s.Weight)
	}
	for _, role := range []string{plainColumn(s.Weight), s.Group} {
		s.features = slices.DeleteFunc(s.features, func(name string) bool { return role != "" && name == role })
	}
	if isRequestLog(l) {
		// These columns identify the records of a request log. Workflows written before they existed do not ignore them.
		s.features = slices.DeleteFunc(s.features, func(name string) bool { return name == "weir_id" || name == "weir_record" || name == "weir_request_id" })
	}
	if slices.Contains(l.Header, LabelTimeColumn) {
		// The served model's own predictions would leak into the features, and no request has them.
		s.features = slices.DeleteFunc(s.features, func(name string) bool { return strings.HasPrefix(name, "weir_") })
	}
	if s.Weight == "" {
		return nil
	}
	_, err := parseWeight(s.Weight)
	return err
}

// plainColumn returns the column's name if a weight formula is just a column, or "" if the formula computes anything.
func plainColumn(weight string) string {
	f, err := parseWeight(weight)
	if err != nil || len(f.Columns()) != 1 {
		return ""
	}
	if name := f.Columns()[0].Name; weight == name || weight == fmt.Sprintf("column(%q)", name) {
		return name
	}
	return ""
}

// dropAbsentRoles removes the weight and the group from the schema if the files lack their columns.
func (d *Dataset) dropAbsentRoles(ctx context.Context, open Opener) error {
	schema := &d.Schema
	if schema.Weight == "" && schema.Group == "" {
		return nil
	}
	names, err := Source{Files: d.Files, Header: d.Header, Edition: schema.Edition}.Names(ctx, open)
	if err != nil {
		return err
	}
	if !slices.Contains(names, schema.Group) {
		schema.Group = ""
	}
	isAbsent := func(c formula.Column) bool { return !slices.Contains(names, c.Name) }
	if f, err := parseWeight(schema.Weight); err == nil && slices.ContainsFunc(f.Columns(), isAbsent) {
		schema.Weight = ""
	}
	return nil
}

// roleReader adds weights and groups to the blocks of a file. A formula needs fields as they are written, which the
// decoders of blocks do not keep, so it reads the file a second time, in step with the decoder.
type roleReader struct {
	in      *input
	reader  tabular.Reader
	layout  *tabular.Layout
	columns []int // the columns of the formula, then the group column

	weight  *formula.Formula // nil without weights
	origins []formula.Origin // parallel to the formula's columns
	values  []formula.Value
	fields  []string // the fields of the current record, parallel to columns
	grouped bool

	bad     *tabular.BadRecords // shared with the decoder
	checked int                 // number of bad.Indexes that precede the next block
	next    int64               // index of the next record in the file
}

// openRoles returns a reader for the roles that are bound in decoder, the layout of a non-empty file. The caller must
// close its input.
func openRoles(ctx context.Context, open Opener, f File, decoder *tabular.Layout) (_ *roleReader, err error) {
	r := &roleReader{bad: decoder.Bad, grouped: decoder.Group != ""}
	if r.bad == nil {
		r.bad = new(tabular.BadRecords)
	}
	r.checked = len(r.bad.Indexes)
	rules := decoder.Rules
	rules.Exact = true
	if r.in, err = openInput(ctx, open, f, rules); err != nil {
		return nil, err
	}
	if err := r.bind(decoder.Weight, decoder.Group); err != nil {
		r.in.close()
		return nil, err
	}
	return r, nil
}

func (r *roleReader) bind(weight, group string) (err error) {
	if r.reader, err = r.in.newReader(); err != nil {
		return err
	} else if r.reader == nil {
		return r.errChanged()
	}
	r.layout = r.reader.Columns()
	add := func(setting, name string) error {
		index, err := r.layout.Column(name)
		if err != nil {
			return fmt.Errorf("%s: %w", setting, err)
		}
		r.columns, r.fields = append(r.columns, index), append(r.fields, "")
		return nil
	}
	if weight != "" {
		if r.weight, err = parseWeight(weight); err != nil {
			return err
		}
		for i, c := range r.weight.Columns() {
			if err := add("weight", c.Name); err != nil {
				return err
			}
			r.origins = append(r.origins, r.originOf(i))
			r.values = append(r.values, formula.Value{})
		}
	}
	if r.grouped {
		err = add("group", group)
	}
	r.layout.Projection = append([]int{}, r.columns...) // nil would select all columns
	return err
}

// originOf returns the origin of field i. Each value determines its own type, because a weight must not depend on
// other records.
func (r *roleReader) originOf(i int) formula.Origin {
	number := func(text string) (formula.Value, error) { return ExactQuantity(text, &r.layout.Markers) }
	return formula.Origin{Number: number, Type: func() (formula.Type, error) {
		_, err := number(r.fields[i])
		return formula.Type{Numbers: err == nil, Times: err != nil && model.IsQuantity(strings.TrimSpace(r.fields[i]))}, nil
	}}
}

func (r *roleReader) errChanged() error {
	return fmt.Errorf("%s changed while it was read; submit the run again", r.in.path)
}

// complete sets the weights and groups of the decoder's latest block, and removes the records in which they are
// invalid. It must see every block, even an empty one.
func (r *roleReader) complete(b *tabular.Block) error {
	skipped := slices.Clone(r.bad.Indexes[r.checked:])
	var invalid map[int]bool
	for row := 0; row < b.Rows || len(skipped) > 0; r.next++ {
		record, err := r.reader.ReadStrings()
		if errors.Is(err, io.EOF) {
			return r.errChanged()
		}
		if len(skipped) > 0 && skipped[0] == r.next {
			skipped = skipped[1:]
			continue
		}
		if err != nil {
			return err
		}
		if err := r.add(b, record); err != nil {
			if err := r.bad.Skip(r.next, err); err != nil {
				return err
			}
			if invalid == nil {
				invalid = make(map[int]bool)
			}
			invalid[row] = true
		}
		row++
	}
	if invalid != nil {
		b.Filter(func(row int) bool { return !invalid[row] })
		slices.Sort(r.bad.Indexes[r.checked:])
	}
	r.checked = len(r.bad.Indexes)
	return nil
}

// add appends the weight and the group of a record to b, even if it returns an error.
func (r *roleReader) add(b *tabular.Block, record []string) (err error) {
	for i, column := range r.columns {
		r.fields[i] = r.layout.AbsentText()
		if column < len(record) {
			r.fields[i] = record[column]
		}
	}
	if r.weight != nil {
		var weight float32
		weight, err = r.evaluate()
		b.Weights = append(b.Weights, weight)
	}
	if r.grouped {
		last := len(r.fields) - 1
		name := strings.TrimSpace(r.fields[last])
		b.Groups = append(b.Groups, xxhash.Sum64String(model.PlainValue(name)))
		if err == nil && r.layout.Markers.Missing(name, false) {
			err = r.invalid(last, "the group is missing")
		}
	}
	return err
}

// evaluate returns the weight of the current record.
func (r *roleReader) evaluate() (float32, error) {
	for i, c := range r.weight.Columns() {
		var err error
		if r.values[i], err = r.valueOf(i, c.Kind); err != nil {
			return 0, r.invalid(i, "weight: %v", err)
		}
	}
	v := r.weight.Eval(r.values)
	switch {
	case v.Err() != nil:
		return 0, r.invalid(0, "weight: %v", v.Err())
	case !v.Is:
		return 0, r.invalid(max(slices.IndexFunc(r.values, func(v formula.Value) bool { return !v.Is }), 0), "the weight is missing")
	case !(v.Number >= 0 && v.Number <= math.MaxFloat32):
		return 0, r.invalid(0, "the weight must be finite and at least 0, got %g", v.Number)
	}
	return float32(v.Number), nil
}

// valueOf parses field i as the kind of value that the formula needs.
func (r *roleReader) valueOf(i int, kind formula.Kind) (formula.Value, error) {
	text, markers := r.fields[i], &r.layout.Markers
	isMissing := markers.Missing(strings.TrimSpace(text), kind != formula.Text)
	switch {
	case kind == formula.Text && isMissing:
		return formula.Marker(text), nil
	case kind == formula.Text:
		return formula.Field(text, &r.origins[i]), nil
	case isMissing:
		return formula.Value{}, nil
	}
	v, err := ExactQuantity(text, markers)
	if err != nil { // Booleans are 1 and 0, as they are in a label.
		if plain := model.PlainValue(text); plain == "0" || plain == "1" {
			return ExactQuantity(plain, markers)
		}
	} else if kind == formula.Truth && v.Number != 0 && v.Number != 1 {
		err = fmt.Errorf("%s is neither true nor false", tabular.Excerpt(text))
	}
	return v, err
}

// invalid returns the error for a record whose weight or group is unusable, at the position of field i.
func (r *roleReader) invalid(i int, format string, args ...any) error {
	err := &tabular.ValueError{Text: fmt.Sprintf(format, args...), Advice: "correct the record, or set 'bad_records' to skip such records"}
	if len(r.columns) == 0 {
		return err // The weight is a constant, so no record is valid.
	}
	return r.reader.WrapError(r.columns[i], err)
}
