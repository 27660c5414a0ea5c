package protocol

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/model"
)

// JSONTypes is a set of the types of JSON Schema.
type JSONTypes uint8

// The types that a field of a plain JSON record can have.
const (
	JSONBoolean JSONTypes = 1 << iota
	JSONString
	JSONInteger
	JSONNumber
	JSONArray // an array of ListItemTypes, except in JSONAny
	JSONObject
	JSONNull
)

// JSONAny admits every value.
const JSONAny = JSONBoolean | JSONString | JSONNumber | JSONArray | JSONObject | JSONNull

// ListItemTypes are the types of the elements of a list column.
const ListItemTypes = JSONString | JSONNumber

// Names returns the names of the types in JSON Schema.
func (t JSONTypes) Names() (names []string) {
	for i, name := range [...]string{"boolean", "string", "integer", "number", "array", "object", "null"} {
		if t&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// TypeOfDatatype returns the JSON type of a tensor's elements.
func TypeOfDatatype(datatype string) JSONTypes {
	switch {
	case datatype == model.DatatypeText:
		return JSONString
	case datatype == "BOOL":
		return JSONBoolean
	case strings.Contains(datatype, "INT"):
		return JSONInteger
	}
	return JSONNumber
}

// RecordTypes returns the types that a plain JSON record may have for each input, or for its innermost values if it has
// a shape. The decoder enforces them, and the OpenAPI document states them (Y9). schema is nil for an imported model.
func RecordTypes(s *model.Signature, schema *model.Schema) []JSONTypes {
	terms := TermsByColumn(schema)
	all := make([]JSONTypes, len(s.Inputs))
	for i, p := range s.Inputs {
		types := TypeOfDatatype(p.Datatype)
		switch {
		case types != JSONString:
		case p.Kind == model.KindNumber: // The model divides it into buckets.
			types = JSONNumber
		case p.Kind == model.KindJSON && schema != nil:
			types = JSONAny
		case p.Kind == model.KindList:
			types |= JSONArray
		case p.Kind == model.KindTime && slices.ContainsFunc(terms[p.Name], func(t model.Term) bool { return t.Order == datetime.Unix }):
			types |= JSONNumber
		case p.Kind == model.KindCategory && schema != nil:
			types = categoryTypes(schema, p.Name, terms[p.Name])
		}
		// An imported model may impute values without declaring it, so it gets NaN or an empty string.
		if p.Optional || (schema == nil && len(p.Shape) == 0 && types&(JSONNumber|JSONString) != 0) {
			types |= JSONNull
		}
		all[i] = types
	}
	return all
}

// TermsByColumn returns the terms of a schema's categories that read each column. schema may be nil.
func TermsByColumn(schema *model.Schema) map[string][]model.Term {
	if schema == nil {
		return nil
	}
	categories, _ := schema.ParseCategories(schema.Categories) // They were parsed for the signature.
	terms := make(map[string][]model.Term)
	for _, c := range categories {
		for _, t := range c.Terms {
			terms[t.Column] = append(terms[t.Column], t)
		}
	}
	return terms
}

// plainNumber matches the category values that a JSON number can express, which excludes 007 and +7.
var plainNumber = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?$`)

// categoryTypes returns the types of a categorical column, according to its values in the training data.
func categoryTypes(schema *model.Schema, column string, terms []model.Term) JSONTypes {
	known := schema.Vocabulary[column]
	if slices.Contains(schema.Quantities, column) {
		if slices.ContainsFunc(known, func(v string) bool { return !plainNumber.MatchString(v) }) {
			return JSONString
		}
		return JSONString | JSONNumber
	}
	// The vocabulary stores true as 1. A column of the numbers 0 and 1 is listed in schema.Quantities instead.
	isBoolean := len(known) > 0 && !slices.ContainsFunc(known, func(v string) bool { return v != "0" && v != "1" })
	if isBoolean && schema.Edition.Has(encoding.EqualValues) && !slices.ContainsFunc(terms, func(t model.Term) bool { return t.Function != "" }) {
		return JSONBoolean
	}
	return JSONString
}

// checksTypes reports whether the request's values must have the RecordTypes.
func (q *Query) checksTypes() bool { return q.options.format == asResults && !q.model.byName }

// checkNesting checks the next value of a field. It rejects an object, and it rejects a list unless the field takes
// lists.
func (q *Query) checkNesting(t *inputTensor) error {
	r, p := &q.reader, &t.columns[0]
	switch next := r.peek(); {
	case t.width > 1 || t.name != p.Name: // It has several columns.
	case len(p.Shape) > 0 && next != '[':
		return r.mustBe("the value", "a list of shape "+shapeText(p.Shape))
	case len(p.Shape) == 0 && (next == '{' || (next == '[' && t.types&JSONArray == 0)):
		return t.valueError(t.count-1, q.checkType(t.types, &value{kind: kindNested}))
	}
	return nil
}

// checkType returns an error unless the value that was just read has one of the types.
func (q *Query) checkType(types JSONTypes, v *value) error {
	var actual JSONTypes
	switch v.kind {
	case kindMissing:
		actual = JSONNull
	case kindString:
		actual = JSONString
	case kindBool:
		actual = JSONBoolean
	case kindDecimal:
		actual = JSONNumber | JSONInteger // The conversion to an integer rejects a fraction.
	}
	if types&actual != 0 {
		return nil
	}
	got, advice := v.String(), ""
	switch {
	case v.kind == kindNested && q.reader.peek() == '{':
		got = "an object"
	case actual == JSONNull:
		got, advice = "null", "; the model accepts no missing value here"
	case actual == JSONString:
		got = "the string " + got
	case actual == JSONBoolean && types&(JSONNumber|JSONInteger) != 0:
		advice = "; send 1 or 0 if the column has boolean values"
	case v.kind == kindDecimal && types&JSONString != 0:
		got = "the number " + got
		advice = "; send it in quotes, spelled as in the training data, with any leading zeros"
	}
	want, article := strings.Join((types&^JSONNull).Names(), " or "), "a"
	if types&JSONInteger != 0 {
		article = "an"
	}
	return fmt.Errorf("expected %s %s, got %s%s", article, want, got, advice)
}
