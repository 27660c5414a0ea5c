package scoring

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// Imported returns the Model for an imported model with the signature s, which may add classes to the model's own. It
// fails unless each input is one column and the outputs are recognized. The caller remains responsible for closing m.
func Imported(m imported.Model, s *model.Signature) (Model, error) {
	info, err := importedInfo(m, s)
	if err != nil {
		return nil, err
	}
	outputs, err := imported.FindOutputs(s, len(s.Classes))
	if err != nil {
		return nil, err
	}
	info.Double = outputs.Double()
	if len(s.Classes) > 0 {
		info.Classes = s.Classes
	}
	return &importedModel{model: m, ports: s.Inputs, outputs: outputs, info: info}, nil
}

// importedInfo returns the Info of an imported model without its outputs.
func importedInfo(m imported.Model, s *model.Signature) (info Info, err error) {
	if !imported.CanMerge(m) {
		return info, errors.New("the model's outputs depend on the other records of a batch, so it cannot score a table; export it batch-first")
	}
	info.Label = s.Label
	for _, p := range s.Inputs {
		input := Input{p.Name, Float64}
		switch {
		case len(p.Shape) > 0:
			return info, fmt.Errorf("input %q has the shape %v, and its columns have no names; specify 'columns' in the order of training %s",
				p.Name, p.Shape, imported.NamingHint)
		case p.Kind == model.KindFile, p.Kind == model.KindRawText:
			input.Type = Verbatim
			info.TakesFiles = info.TakesFiles || p.Kind == model.KindFile
		case p.Datatype == model.DatatypeText:
			input.Type = String
		case strings.HasSuffix(p.Datatype, "INT64"): // A float64 would round long IDs.
			input.Type = Category
		}
		info.Inputs = append(info.Inputs, input)
	}
	return info, nil
}

// StringColumns returns the inputs of an imported model that take strings. A reader must not rewrite them as numbers.
func StringColumns(s *model.Signature) (names []string) {
	for _, p := range s.Inputs {
		if p.Datatype == model.DatatypeText {
			names = append(names, p.Name)
		}
	}
	return names
}

type importedModel struct {
	model   imported.Model
	ports   []model.Port
	outputs *imported.Outputs
	raw     *rawOutputs // replaces outputs
	info    Info
}

func (m *importedModel) Info() Info { return m.info }

func (m *importedModel) Predict(ctx context.Context, b Batch) (p Predictions, err error) {
	if b.Rows == 0 {
		return p, nil
	}
	inputs := make([]protocol.Tensor, len(m.ports))
	for i, port := range m.ports {
		inputs[i] = protocol.Tensor{Datatype: port.Datatype, Shape: []int64{int64(b.Rows)}}
		for row := range b.Rows {
			if err := appendValue(&inputs[i], b.Columns[i], row); err != nil {
				return p, &model.RecordError{Record: row, Column: port.Name, Err: err}
			}
		}
	}
	outputs, err := m.model.Run(ctx, inputs)
	if _, isRejected := errors.AsType[*protocol.StatusError](err); isRejected {
		return p, m.findRejected(ctx, b, err)
	}
	if err != nil {
		return p, err
	}
	if m.raw != nil {
		p.Fields, p.IsFinite, err = m.raw.decode(outputs, b.Rows)
	} else {
		p.Values, p.Classes, err = m.outputs.Decode(outputs, b.Rows)
	}
	if err != nil {
		return p, m.findRejected(ctx, b, err)
	}
	unknown := imported.CountUnknown(m.model, inputs)
	p.Categorical, p.Unknown = unknown.Total, unknown.Count()
	for _, n := range unknown.ByCategory {
		p.Categories = append(p.Categories, CategoryCount{Values: b.Rows, Unknown: n})
	}
	return p, nil
}

var errMissingInteger = errors.New("the value is missing, but the model requires an integer; fill in missing values with a transform step")

func appendValue(t *protocol.Tensor, c Column, row int) error {
	if c.Strings == nil {
		return t.AppendNumber(c.Numbers[row])
	}
	text := c.Strings[row]
	if t.Datatype != model.DatatypeText {
		text = model.BooleanAsInteger(text)
		if text == "" {
			return errMissingInteger
		}
	}
	return t.AppendString(text)
}

// findRejected bisects a batch that failed with cause, since runtimes do not report which record they reject.
func (m *importedModel) findRejected(ctx context.Context, b Batch, cause error) error {
	if b.Rows == 1 {
		return &model.RecordError{Err: cause}
	}
	for _, half := range [][2]int{{0, b.Rows / 2}, {b.Rows / 2, b.Rows}} {
		if _, err := m.Predict(ctx, b.Slice(half[0], half[1])); err != nil {
			if rejected, ok := errors.AsType[*model.RecordError](err); ok {
				rejected.Record += half[0]
			}
			return err
		}
	}
	return cause
}
