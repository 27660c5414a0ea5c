package sample

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

const (
	// maxKnown is the number of a column's known values that the console's form suggests.
	maxKnown = 1000
	// maxLength bounds the inputs of an example, and the values of one tensor, to keep it readable.
	maxLength = 100
	// maxTensors is the number of numeric features up to which an example uses a separate tensor for each.
	maxTensors = 8
)

// Describe returns a model's inputs, with example values, and its outputs. schema is nil for an imported model. record
// optionally has the fields of a sample record by input name, with "" for a missing value.
func Describe(s *model.Signature, schema *model.Schema, record map[string]string) *weirv1.DescribeModelResponse {
	d := &weirv1.DescribeModelResponse{Numbers: uint32(s.Numbers), Classes: s.Classes, Label: s.Label}
	features := make(map[string]model.Feature)
	if schema != nil {
		d.Label = schema.Label
		for _, f := range schema.Numeric() {
			features[f.Name] = f
		}
	}
	for _, port := range s.Inputs {
		in := &weirv1.ModelInput{Name: port.Name, Kind: string(port.Kind), Datatype: port.Datatype, Shape: port.Shape, Optional: port.Optional}
		f, isFeature := features[port.Name]
		if isFeature && f.Scale != 1 && f.Scale != 0 {
			in.Deviation = 1 / float64(f.Scale)
		}
		in.Mean = float64(f.Offset)
		if schema != nil {
			in.Known = schema.Vocabulary[port.Name]
			in.Known = in.Known[:min(len(in.Known), maxKnown)]
		}
		field, ok := record[port.Name]
		in.Example = exampleOf(port, in, field, ok)
		if !ok && isFeature {
			in.Example = humanize.ThreeDigits(in.Mean)
		}
		if !ok && len(in.Known) == 0 && schema != nil && slices.Contains(schema.Instants, port.Name) {
			in.Example = `"2006-01-02T15:04:00+01:00"`
		}
		d.Takes = append(d.Takes, in)
	}
	for _, port := range s.Outputs {
		d.Gives = append(d.Gives, &weirv1.ModelOutput{Name: port.Name, Datatype: port.Datatype, Shape: port.Shape, Labels: s.LabelsOf(port)})
	}
	return d
}

// number matches a JSON number.
var number = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?$`)

// exampleOf returns an example value as JSON: the sample record's field if there is one, and otherwise a value that
// suits the input.
func exampleOf(port model.Port, in *weirv1.ModelInput, field string, ok bool) string {
	trimmed := strings.TrimSpace(field)
	switch {
	case port.Kind == model.KindFile: // too long to type
		return `"BASE64"`
	case ok && trimmed == "":
		return "null"
	case port.Kind == model.KindJSON && json.Valid([]byte(trimmed)):
		return trimmed
	case port.Kind == model.KindJSON:
		return "[]"
	case ok && port.Kind == model.KindNumber && number.MatchString(trimmed):
		return trimmed
	case ok:
		return QuoteJSON(field)
	case port.Kind == model.KindNumber:
		return "10"
	case len(in.Known) > 0:
		return QuoteJSON(in.Known[0])
	case port.Kind == model.KindTime:
		return `"2006-01-02 15:04"`
	case port.Kind == model.KindList:
		return `"a|b"`
	case port.Kind == model.KindText, port.Kind == model.KindRawText:
		return `"some words"`
	case port.Kind == model.KindCategory:
		return QuoteJSON(strings.ToUpper(port.Name))
	}
	value := "0"
	if port.Datatype == model.DatatypeText {
		value = `"some text"`
	} else if port.Datatype == "BOOL" {
		value = "false"
	}
	count := int64(1)
	for _, n := range port.Shape {
		count *= max(n, 1)
		if count > maxLength {
			return "null" // too long to type
		}
	}
	for i := len(port.Shape) - 1; i >= 0; i-- {
		value = "[" + strings.TrimSuffix(strings.Repeat(value+", ", int(max(port.Shape[i], 1))), ", ") + "]"
	}
	return value
}

// QuoteJSON returns text as a JSON string.
func QuoteJSON(text string) string {
	content, err := json.Marshal(text)
	if err != nil {
		panic(err) // a string always marshals
	}
	return string(content)
}

// AddCommands sets d's example 'weir predict' and curl commands, unless they would be too long to read. name identifies
// the model to 'weir predict'. base (a URL) and path locate it at a gateway, and needsToken is set if that gateway
// requires a token.
func AddCommands(d *weirv1.DescribeModelResponse, name, base, path string, needsToken bool) {
	if len(d.Takes) > maxLength {
		return
	}
	fields, flat := make([]string, len(d.Takes)), true
	for i, in := range d.Takes {
		flat = flat && len(in.Shape) == 0
		if in.Example == "null" && len(in.Shape) > 0 {
			return
		}
		fields[i] = in.Example
		if json.Unmarshal([]byte(in.Example), &fields[i]) != nil {
			fields[i] = in.Example // The example is not a string.
		}
		if in.Kind == string(model.KindJSON) {
			fields[i] = in.Example // A string keeps its quotes.
		}
		if in.Example == "null" {
			fields[i] = ""
		}
		if in.Kind == string(model.KindFile) {
			fields[i] = "FILE"
		}
	}
	if len(fields) == 1 && (d.Takes[0].Kind == string(model.KindRawText) || d.Takes[0].Kind == string(model.KindJSON)) {
		// The argument is the value, not a line of CSV.
		d.Command = "weir predict " + name + " -- " + quote(fields[0])
	} else if flat {
		d.Command = "weir predict " + name + " " + Argument(fields)
	}
	curl := "curl -s"
	if strings.HasPrefix(base, "https://") {
		curl += "S --cacert <(weir api --certificate)" // Without -S, a certificate error would print nothing.
	}
	if needsToken {
		curl += ` -H "Authorization: Bearer $(weir api --token)"`
	}
	if base != "" {
		d.Curl = fmt.Sprintf("%s %s%s/infer -d %s", curl, base, path, quote(requestBody(d)))
	}
}

// requestBody returns a request with the example values. It has one tensor per input, or one for all numeric features
// if there are many.
func requestBody(d *weirv1.DescribeModelResponse) string {
	var tensors []string
	inputs := d.Takes
	if n := int(d.Numbers); n > maxTensors {
		values := make([]string, n)
		for i, in := range inputs[:n] {
			values[i] = in.Example
		}
		tensors = append(tensors, fmt.Sprintf(`{"name": %s, "shape": [1, %d], "datatype": %q, "data": [%s]}`,
			QuoteJSON(model.FeaturesInput), n, model.DatatypeFloat, strings.Join(values, ", ")))
		inputs = inputs[n:]
	}
	for _, in := range inputs {
		shape := []string{"1"}
		for _, n := range in.Shape {
			shape = append(shape, strconv.FormatInt(max(n, 1), 10))
		}
		datatype, example := in.Datatype, in.Example
		if in.Kind == string(model.KindJSON) {
			example = QuoteJSON(example)
		}
		if example[0] == '"' {
			datatype = model.DatatypeText
		}
		tensors = append(tensors, fmt.Sprintf(`{"name": %s, "shape": [%s], "datatype": %q, "data": [%s]}`,
			QuoteJSON(in.Name), strings.Join(shape, ", "), datatype, coerce(datatype, json.RawMessage(example))))
	}
	return `{"inputs": [` + strings.Join(tensors, ",\n    ") + "]}"
}

// plainArgument matches an argument that needs no shell quoting and cannot be mistaken for a flag.
var plainArgument = regexp.MustCompile(`^[A-Za-z0-9_.,:/][A-Za-z0-9_.,:/-]*$`)

// quote quotes a string as one shell argument.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// Argument formats a record's fields as an argument of 'weir predict'.
func Argument(fields []string) string {
	var line strings.Builder
	w := csv.NewWriter(&line)
	_ = w.Write(fields) // Writing to memory cannot fail.
	w.Flush()
	record := strings.TrimSuffix(line.String(), "\n")
	if plainArgument.MatchString(record) {
		return record
	}
	if strings.HasPrefix(record, "-") {
		return "-- " + quote(record)
	}
	return quote(record)
}

// Summary describes a model's architecture, size and runtime for users. It returns "" if the spec is not supported.
func Summary(spec model.Spec, schema model.Schema) string {
	m, err := model.New(spec, schema)
	if err != nil { // The model is from a later release.
		return ""
	}
	size := humanize.Count(m.NumParameters()) + " parameters"
	if m.NumParameters() == 1 {
		size = "1 parameter"
	}
	p := spec.Program
	if base := p.Base(); base.Bytes > 0 {
		size += " besides its frozen weights"
	} else if p == nil && (len(schema.Categories) > 0 || spec.Catalog != nil) {
		size += " besides its embedding table"
	}
	switch {
	case schema.Unlabeled:
		return fmt.Sprintf("The model is %s with %s. It returns only its loss, so it cannot be served; download it with 'weir model pull'.", p.Title(), size)
	case p != nil && p.Layout.Network != "" && p.Class != "":
		return fmt.Sprintf("The model is %s with %s. Weir runs it without Python.", p.Title(), size)
	case p != nil && p.Layout.Network != "":
		return fmt.Sprintf("The model is %s with %s. Weir runs it without the external program.", p.Title(), size)
	case p != nil:
		return fmt.Sprintf("The model is %s with %s, and runs alongside each serving process. Weir cannot run it natively: %s.",
			p.Title(), size, p.Layout.WhyNoNetwork())
	case spec.Catalog != nil:
		return fmt.Sprintf("The model is a two-tower retrieval model with a catalog of %s. It has %s.", humanize.Amount(spec.Catalog.Items, "item"), size)
	case len(spec.Layers) == 0 && spec.Factors > 0:
		return fmt.Sprintf("The model is a factorization machine with %s. It has %s.", humanize.Amount(spec.Factors, "factor"), size)
	case len(spec.Layers) == 0:
		return fmt.Sprintf("The model is linear and has %s.", size)
	case len(spec.Layers) == 1:
		return fmt.Sprintf("The model has 1 hidden layer and %s.", size)
	}
	return fmt.Sprintf("The model has %d hidden layers and %s.", len(spec.Layers), size)
}
