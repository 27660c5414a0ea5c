// Package apidoc describes the plain JSON endpoint of a model version, as an OpenAPI 3.1 document and as an HTML page
// (Y9). Both are generated from the version's signature. Start with Endpoint.
//
// Column and class names come from users' data. They appear only as property names and examples, never in a
// description, which tools render as Markdown.
package apidoc

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/serve/sample"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/protocol"
)

// Endpoint is a model version under the name by which clients request it.
type Endpoint struct {
	Name      string
	Version   uint64
	Signature *model.Signature
	// Schema provides typical values for the examples. It is nil for an imported model.
	Schema *model.Schema
	// Catalog is the input that names an item of the model's catalog, if it has one.
	Catalog string
	// Explains is set if the model supports the parameter explain.
	Explains bool
}

// field is a member of a record or a result.
type field struct {
	Name, Description string
	// Type is a JSON Schema type. It applies to the innermost values if the field has a Shape or is ByClass.
	Type     string
	Shape    []int64
	ByClass  bool
	Nullable bool
	// Example is JSON, or empty if it would be too long.
	Example string
}

var kindDescriptions = map[model.Kind]string{
	model.KindCategory: "A category, spelled as in the training data.",
	model.KindTime:     "A date or time, in the format of the training data.",
	model.KindList:     "A list of categories, separated by vertical bars.",
	model.KindText:     "Free text.",
	model.KindRawText:  "Free text.",
	model.KindFile:     "The content of a file, encoded as base64.",
}

// inputs returns the fields of a record.
func (e *Endpoint) inputs() []field {
	examples := sample.Describe(e.Signature, e.Schema, nil).GetTakes()
	fields := make([]field, len(e.Signature.Inputs))
	for i, p := range e.Signature.Inputs {
		f := field{Name: p.Name, Description: kindDescriptions[p.Kind], Type: jsonType(p.Datatype), Shape: p.Shape, Nullable: p.Optional}
		if p.Kind == model.KindNumber && f.Type == "string" { // The model divides it into buckets.
			f.Type = "number"
		}
		if f.Example = examples[i].GetExample(); f.Type == "boolean" && len(f.Shape) == 0 {
			f.Example = "false"
		} else if f.Example == "null" || !json.Valid([]byte(f.Example)) {
			f.Example = ""
		}
		if p.Name == e.Catalog {
			f.Description = "An item of the catalog. Omit it and set the parameter top to search the catalog."
		}
		fields[i] = f
	}
	return fields
}

// results returns the fields of a result.
func (e *Endpoint) results() []field {
	s := e.Signature
	var fields []field
	for _, r := range protocol.ResultFields(s) {
		f := field{Name: r.Name, Type: jsonType(r.Output.Datatype), ByClass: r.ByClass}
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
			if f.Description = "The predicted class."; f.Type == "string" && r.IsScalar {
				f.Example = quote(s.Classes[0])
			}
		default:
			f.Description = "An output of the imported model."
		}
		fields = append(fields, f)
	}
	return fields
}

// jsonType returns the JSON Schema type of a tensor's elements.
func jsonType(datatype string) string {
	switch {
	case datatype == model.DatatypeText:
		return "string"
	case datatype == "BOOL":
		return "boolean"
	case strings.Contains(datatype, "INT"):
		return "integer"
	}
	return "number"
}

// exampleRecord returns a record as JSON, with its fields in order, or "" if a field has no example.
func exampleRecord(inputs []field) string {
	members := make([]string, len(inputs))
	for i, f := range inputs {
		if f.Example == "" {
			return ""
		}
		members[i] = quote(f.Name) + ": " + f.Example
	}
	return "{" + strings.Join(members, ", ") + "}"
}

func quote(text string) string {
	content, _ := json.Marshal(text) // A string always marshals.
	return string(content)
}

// TypeText describes the field's type to a reader.
func (f field) TypeText() string {
	text := f.Type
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
	if f.Nullable {
		text += " or null"
	}
	return text
}
