package model

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Signature describes a model's named inputs and outputs. Requests are validated against it, and so is a version that
// replaces another in a deployment.
type Signature struct {
	// Inputs of a model trained by Weir are the columns of its data: the numeric ones in feature order, then those that
	// categories read, then the raw ones.
	Inputs []Port `json:"inputs"`
	// Numbers is the number of leading inputs that may also be sent as one tensor named FeaturesInput.
	Numbers int    `json:"numbers,omitempty"`
	Outputs []Port `json:"outputs"`
	// Classes lists the classes in the order of their probabilities. It is empty for regression.
	Classes []string `json:"classes,omitempty"`
	// Positive is that of the Schema, for a model that Weir trained.
	Positive Positive `json:"-"`
	// Label is the column that an imported model predicts, if it was named at registration.
	Label string `json:"label,omitempty"`
	// Labels lists the labels of a multi-task model that Weir trained. Each label is an output with one number per
	// record: the probability of 1, or the predicted number.
	Labels []string `json:"labels,omitempty"`
	// Matrix is the name that an imported model's file gives to the tensor of the first Numbers inputs. Requests may use
	// it in place of FeaturesInput.
	Matrix string `json:"matrix,omitempty"`
	// Decision, if not nil, determines which of two classes is predicted.
	Decision *Decision `json:"decision,omitempty"`
	// Scores describes the ScoresOutput of an imported model, or is nil. It is derived from the model's files.
	Scores *Scores `json:"-"`
}

// Scores describes an output with one independent value per label or regression target.
type Scores struct {
	// ProblemType is MultiLabel or "regression", as in the configuration of a Transformers model.
	ProblemType string
	// Names lists the labels or targets in the order of the values.
	Names []string
}

// MultiLabel is the problem type of a classifier whose labels are not mutually exclusive.
const MultiLabel = "multi_label_classification"

// ScoresOutput is the output that Signature.Scores describes.
const ScoresOutput = "scores"

// LabelsOf returns the names of an output's values if they are independent scores, and otherwise nil.
func (s *Signature) LabelsOf(output Port) []string {
	if s.Scores == nil || output.Name != ScoresOutput || !slices.Equal(output.Shape, []int64{int64(len(s.Scores.Names))}) {
		return nil
	}
	return s.Scores.Names
}

// Port is a named input or output.
type Port struct {
	Name string `json:"name"`
	// Datatype is an Open Inference Protocol type, such as FP32 or BYTES.
	Datatype string `json:"datatype"`
	// Shape is the shape for one record. It is empty for a scalar, and -1 is a variable dimension.
	Shape []int64 `json:"shape,omitempty"`
	// Kind is the semantic type of an input.
	Kind Kind `json:"kind,omitempty"`
	// Optional reports whether the value may be missing (null). A request must still have the input.
	Optional bool `json:"optional,omitempty"`
}

// Kind is the semantic type of an input.
type Kind string

// The kinds of inputs.
const (
	KindNumber   Kind = "number"
	KindCategory Kind = "category"
	KindTime     Kind = "time"
	KindList     Kind = "list"
	KindText     Kind = "text"
	// KindRawText and KindFile are passed to a program unparsed. A file is binary, so JSON requests encode it as base64.
	KindRawText Kind = "raw_text"
	KindFile    Kind = "file"
	// KindJSON is a value of any shape, which a module receives as lists and dictionaries. It is stored and sent as JSON
	// text, and the empty string is null.
	KindJSON Kind = "json"
)

// Datatypes of the inputs and outputs of models trained by Weir.
const (
	DatatypeFloat = "FP32"
	DatatypeText  = "BYTES"
)

// Output names of models trained by Weir: label and probabilities for classification, prediction for regression.
const (
	LabelOutput         = "label"
	ProbabilitiesOutput = "probabilities"
	PredictionOutput    = "prediction"
)

// Signature returns the signature of models trained on data of this schema.
func (s Schema) Signature() (*Signature, error) {
	categories, err := s.ParseCategories(s.Categories)
	if err != nil {
		return nil, err
	}
	signature := &Signature{Classes: s.Classes, Positive: s.Positive}
	for _, f := range s.Numeric() {
		signature.Inputs = append(signature.Inputs, Port{Name: f.Name, Datatype: DatatypeFloat, Kind: KindNumber, Optional: f.Optional()})
	}
	signature.Numbers = len(signature.Inputs)
	for _, column := range Columns(categories) {
		signature.Inputs = append(signature.Inputs, Port{Name: column, Datatype: DatatypeText, Kind: kindOf(column, categories), Optional: true})
	}
	for _, c := range s.Raw {
		signature.Inputs = append(signature.Inputs, Port{Name: c.Name, Datatype: DatatypeText, Kind: c.Kind, Optional: c.Kind == KindJSON})
	}
	signature.Labels = s.Tasks.Names()
	if s.Tasks != nil {
		for _, name := range signature.Labels {
			signature.Outputs = append(signature.Outputs, Port{Name: name, Datatype: DatatypeFloat})
		}
		return signature, nil
	}
	if s.IsNumber() {
		signature.Classes = nil
		signature.Outputs = []Port{{Name: PredictionOutput, Datatype: DatatypeFloat}}
		return signature, nil
	}
	signature.Outputs = []Port{
		{Name: LabelOutput, Datatype: DatatypeText}, {Name: ProbabilitiesOutput, Datatype: DatatypeFloat, Shape: []int64{int64(len(s.Classes))}},
	}
	return signature, nil
}

// kindOf returns the Kind of a column, according to the terms that read it.
func kindOf(column string, categories []Category) Kind {
	kind := KindCategory
	for _, c := range categories {
		for _, term := range c.Terms {
			switch {
			case term.Column != column:
			case term.Words:
				kind = KindText
			case term.IsList():
				kind = KindList
			case term.TakesTimes():
				kind = KindTime
			case term.TakesNumbers():
				kind = KindNumber
			}
		}
	}
	return kind
}

// ReadSignature returns the signature of a model version, given its DescriptionFile.
func ReadSignature(description []byte) (*Signature, error) {
	var b struct {
		Signature *Signature `json:"signature"`
		Schema    Schema     `json:"schema"`
	}
	if err := json.Unmarshal(description, &b); err != nil {
		return nil, fmt.Errorf("model: %s: %w", DescriptionFile, err)
	}
	if b.Signature != nil { // an imported model
		return b.Signature, nil
	}
	return b.Schema.Signature()
}

// Difference describes the first incompatibility that a client would notice if other replaced s: an input, class or
// output that is missing, added, changed or reordered. It returns "" if the same requests get responses of the same
// form.
func (s *Signature) Difference(other *Signature) string {
	if d := describePortChange("input", s.Inputs, other.Inputs); d != "" {
		return d
	}
	if d := describeNameChange("class", s.Classes, other.Classes); d != "" {
		return d
	}
	return describePortChange("output", s.Outputs, other.Outputs)
}

func describePortChange(subject string, before, after []Port) string {
	names := func(ports []Port) []string {
		list := make([]string, len(ports))
		for i, p := range ports {
			list[i] = p.Name
		}
		return list
	}
	if d := describeNameChange(subject, names(before), names(after)); d != "" {
		return d
	}
	for i, p := range before {
		if q := after[i]; p.Datatype != q.Datatype || !slices.Equal(p.Shape, q.Shape) {
			return fmt.Sprintf("%s %q changed from %s to %s", subject, p.Name, p.typeString(), q.typeString())
		}
		if q := after[i]; p.Optional && !q.Optional {
			return fmt.Sprintf("%s %q was optional and is now required", subject, p.Name)
		}
	}
	return ""
}

// typeString formats the datatype and shape.
func (p *Port) typeString() string {
	if len(p.Shape) == 0 {
		return p.Datatype
	}
	return p.Datatype + " " + strings.ReplaceAll(fmt.Sprint(p.Shape), " ", ", ")
}

// describeNameChange describes the first difference between two lists, or returns "".
func describeNameChange(subject string, before, after []string) string {
	if slices.Equal(before, after) {
		return ""
	}
	if name, ok := firstMissing(before, after); ok {
		return fmt.Sprintf("%s %q was removed", subject, name)
	}
	if name, ok := firstMissing(after, before); ok {
		return fmt.Sprintf("%s %q was added", subject, name)
	}
	i := 0 // index of the first difference; names are unique
	for before[i] == after[i] {
		i++
	}
	return fmt.Sprintf("%s %d changed from %q to %q", subject, i+1, before[i], after[i])
}

// firstMissing returns the first of names that is not in list.
func firstMissing(names, list []string) (name string, lacks bool) {
	known := make(map[string]bool, len(list))
	for _, name := range list {
		known[name] = true
	}
	i := slices.IndexFunc(names, func(name string) bool { return !known[name] })
	if i < 0 {
		return "", false
	}
	return names[i], true
}
