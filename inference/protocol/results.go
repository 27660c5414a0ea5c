package protocol

import (
	"slices"
	"strconv"

	"github.com/weir-ml/weir/model"
)

// ResultField is a member of each result in a plain JSON response (Y9).
type ResultField struct {
	Name string
	// Output is the model's output that the field holds.
	Output model.Port
	// ByClass is set if the field is an object with a number for each class.
	ByClass bool
	// IsScalar is set if the field is a single value, and not a list.
	IsScalar bool
}

// ValueField is the result field with the prediction of a regression model.
const ValueField = "value"

// ResultFields returns the fields of a model's results, one for each output.
func ResultFields(s *model.Signature) []ResultField {
	fields := make([]ResultField, len(s.Outputs))
	hasValue := slices.ContainsFunc(s.Outputs, func(p model.Port) bool { return p.Name == ValueField })
	for i, p := range s.Outputs {
		f := ResultField{Name: p.Name, Output: p, IsScalar: len(p.Shape) == 0}
		switch {
		case s.Labels != nil: // The outputs are named by the user.
		case p.Name == model.PredictionOutput && !hasValue && (f.IsScalar || slices.Equal(p.Shape, []int64{1})):
			f.Name, f.IsScalar = ValueField, true
		case p.Name == model.ProbabilitiesOutput && len(s.Classes) > 0:
			f.ByClass = slices.Equal(p.Shape, []int64{int64(len(s.Classes))})
		}
		fields[i] = f
	}
	return fields
}

// encodeRecords encodes the response to a plain JSON request.
func (q *Query) encodeRecords(r *Request, result *Result, outputs []output) ([]byte, error) {
	size := 384
	for i := range outputs {
		size += 24*outputs[i].length() + (len(outputs[i].name)+8)*q.Records.Count
	}
	b := appendString(append(make([]byte, 0, size), `{"model":`...), r.Deployment)
	b = strconv.AppendUint(append(b, `,"version":`...), r.Version.GetVersion(), 10)
	for _, member := range [...]struct{ name, text string }{
		{"digest", r.Version.GetDigest()},
		{"checkpoint", r.Version.GetPoint()},
		{"request_id", r.RequestID},
		{"id", q.options.id},
		{"prediction_id", r.Prediction},
	} {
		if member.text != "" {
			b = appendString(appendName(append(b, ','), member.name), member.text)
		}
	}
	if share, _ := q.model.unknown(&result.Unknown); share > 0 {
		b = append(b, `,"unknown_categories":[`...)
		for i, n := range result.Unknown.ByCategory {
			if n > 0 {
				b = append(appendString(b, q.model.categoryName(i)), ',')
			}
		}
		b[len(b)-1] = ']'
	}
	b = q.appendUnused(b)
	list, fields := "results", q.model.resultFields
	if q.options.top.Count > 0 {
		list, fields = "items", itemFields
	}
	for i, f := range fields {
		if err := outputs[i].checkRows(f, q.Records.Count); err != nil {
			return nil, err
		}
	}
	b = append(appendName(append(b, ','), list), '[')
	for record := range q.Records.Count {
		if record > 0 {
			b = append(b, ',')
		}
		b = append(b, '{')
		for i, f := range fields {
			if i > 0 {
				b = append(b, ',')
			}
			b = outputs[i].appendField(appendName(b, f.Name), f, record)
		}
		if q.options.explain {
			b = result.Explanation.appendRecord(append(b, `,"explanation":`...), record)
		}
		b = append(b, '}')
	}
	return append(b, ']', '}'), nil
}

var itemFields = ResultFields(&model.Signature{Outputs: topOutputs})

func appendName(b []byte, name string) []byte { return append(appendString(b, name), ':') }

// checkRows returns an error unless the output has the field's value for each record. An imported model need not
// return the shape that it declares.
func (o *output) checkRows(f ResultField, records int) error {
	hasRows := len(o.shape) > 0 && o.shape[0] == int64(records)
	if !hasRows || (f.IsScalar && o.length() != records) || (f.ByClass && o.length() != records*len(o.classes)) {
		return Errorf(codeBadRequest, "output %q has shape %s, which cannot be divided into a result for each record; use /v2/models/NAME/infer",
			o.name, shapeText(o.shape))
	}
	return nil
}

// appendField appends one record's part of the output.
func (o *output) appendField(b []byte, f ResultField, record int) []byte {
	switch {
	case f.IsScalar:
		return o.appendValue(b, record)
	case !f.ByClass:
		next := record * (o.length() / int(o.shape[0]))
		return o.appendNested(b, o.shape[1:], &next)
	}
	b = append(b, '{')
	for i, c := range o.classes {
		b = append(o.appendValue(append(append(b, c.json...), ':'), record*len(o.classes)+i), ',')
	}
	b[len(b)-1] = '}'
	return b
}

// appendRecord appends one record's explanation: a list with an entry for each raw score.
func (e *Explanation) appendRecord(b []byte, record int) []byte {
	scores, width := max(len(e.Classes), 1), len(e.Columns)+1
	b = append(b, '[')
	for score := range scores {
		values := e.Values[(record*scores+score)*width:][:width]
		b = append(b, '{')
		if len(e.Classes) > 0 {
			b = append(appendString(appendName(b, "class"), e.Classes[score]), ',')
		}
		b = append(appendFloat(appendName(b, BiasOutput), values[width-1], 64), ',')
		b = append(appendName(b, ContributionsOutput), '{')
		for i, column := range e.Columns {
			if i > 0 {
				b = append(b, ',')
			}
			b = appendFloat(appendName(b, column), values[i], 64)
		}
		b = append(b, '}', '}', ',')
	}
	b[len(b)-1] = ']'
	return b
}
