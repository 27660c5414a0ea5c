// Package apidoc describes the plain JSON endpoint of a model version, as an OpenAPI 3.1 document and as an HTML page
// (Y9). Both are generated from the version's signature. Start with Endpoint.
//
// Column and class names come from users' data. They appear only as property names and examples, never in a
// description, which tools render as Markdown.
package apidoc

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/serve/sample"
)

// Endpoint is a model version under the name by which clients request it.
type Endpoint struct {
	Name      string
	Version   uint64
	Signature *model.Signature
	// Schema provides typical values for the examples. It is nil for an imported model.
	Schema *model.Schema
	// Baseline provides the medians that serve as example values for numeric inputs. It may be nil.
	Baseline *drift.Baseline
	// Catalog is the input that names an item of the model's catalog, if it has one.
	Catalog string
	// Explains is set if the model supports the "explain" parameter.
	Explains bool
}

// field is a member of a record or a result.
type field struct {
	Name, Description string
	// Types apply to the innermost values if the field has a Shape or is ByClass.
	Types   protocol.JSONTypes
	Shape   []int64
	ByClass bool
	// Example is JSON, or empty if it would be too long.
	Example string
}

var kindDescriptions = map[model.Kind]string{
	model.KindCategory: "A category, spelled as in the training data.",
	model.KindTime:     "A date or time, in ISO 8601 or in the format of the training data.",
	model.KindList:     "A list of categories, or one string with vertical bars between them.",
	model.KindText:     "Free text.",
	model.KindRawText:  "Free text.",
	model.KindJSON:     "A JSON value with the same structure as in the training data.",
	model.KindFile:     "The content of a file, encoded as base64.",
}

// inputs returns the fields of a record.
func (e *Endpoint) inputs() []field {
	examples := sample.Describe(e.Signature, e.Schema, e.medians()).GetTakes()
	types := protocol.RecordTypes(e.Signature, e.Schema)
	terms := protocol.TermsByColumn(e.Schema)
	fields := make([]field, len(e.Signature.Inputs))
	for i, p := range e.Signature.Inputs {
		f := field{Name: p.Name, Description: kindDescriptions[p.Kind], Types: types[i], Shape: p.Shape, Example: examples[i].GetExample()}
		switch {
		case f.Types&protocol.JSONBoolean != 0 && f.Types != protocol.JSONAny && len(f.Shape) == 0:
			f.Description, f.Example = "", "false"
		case p.Kind == model.KindTime:
			f.Example = timeExample(terms[p.Name])
		case f.Example == "null" || !json.Valid([]byte(f.Example)):
			f.Example = ""
		}
		if p.Name == e.Catalog {
			f.Description = "An item of the catalog. Omit it and set the parameter top to search the catalog."
		}
		fields[i] = f
	}
	return fields
}

// medians returns the median of each numeric input that has a baseline.
func (e *Endpoint) medians() map[string]string {
	if e.Baseline == nil {
		return nil
	}
	medians := make(map[string]string)
	for _, c := range e.Baseline.Columns {
		isNumber := slices.ContainsFunc(e.Signature.Inputs, func(p model.Port) bool { return p.Name == c.Name && p.Kind == model.KindNumber })
		if median, ok := c.Median(); ok && isNumber {
			medians[c.Name] = strconv.FormatFloat(float64(median), 'f', -1, 32)
		}
	}
	return medians
}

// timeExample returns a date, with a time of day only if one of the column's terms reads it.
func timeExample(terms []model.Term) string {
	if slices.ContainsFunc(terms, model.Term.NeedsOffset) {
		return `"2024-12-31T15:04:00+01:00"`
	}
	if slices.ContainsFunc(terms, func(t model.Term) bool { return t.Function == "hour" || t.Function == "minute" }) {
		return `"2024-12-31 15:04"`
	}
	return `"2024-12-31"`
}

// results returns the fields of a result.
func (e *Endpoint) results() []field {
	s := e.Signature
	var fields []field
	for _, r := range protocol.ResultFields(s) {
		f := field{Name: r.Name, Types: protocol.TypeOfDatatype(r.Output.Datatype), ByClass: r.ByClass}
		if !r.IsScalar && !r.ByClass {
			f.Shape = r.Output.Shape
		}
		switch {
		case s.Labels != nil:
			f.Description = "The probability that this label is 1, or its predicted value if it is numeric."
		case r.ByClass:
			f.Description = "The probability of each class."
		case r.Name == protocol.ValueField && r.Output.Name == model.PredictionOutput:
			f.Description = "The predicted value."
		case r.Name == model.LabelOutput && len(s.Classes) > 0:
			f.Description = "The predicted class."
			if f.Types == protocol.JSONString && r.IsScalar {
				f.Example = sample.QuoteJSON(s.Classes[0])
			}
		default:
			f.Description = "An output of the imported model."
		}
		fields = append(fields, f)
	}
	return fields
}

// exampleRecord returns a record as JSON, with its fields in order, or "" if a field has no example.
func exampleRecord(inputs []field) string {
	members := make([]string, len(inputs))
	for i, f := range inputs {
		if f.Example == "" {
			return ""
		}
		members[i] = sample.QuoteJSON(f.Name) + ": " + f.Example
	}
	return "{" + strings.Join(members, ", ") + "}"
}

// TypeText describes the field's type to a reader.
func (f field) TypeText() string {
	text := strings.Join(f.Types.Names(), " or ")
	if f.ByClass {
		return "object: class → " + text
	}
	for _, n := range f.Shape {
		if n < 0 {
			text += "[]"
		} else {
			text += "[" + strconv.FormatInt(n, 10) + "]"
		}
	}
	return text
}
