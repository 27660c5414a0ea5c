package apidoc

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/model"
)

// customers returns a model with a column of each kind.
func customers(t *testing.T) (*Endpoint, *protocol.Model) {
	t.Helper()
	bundle := &model.Bundle{Schema: model.Schema{
		Edition: edition.Newest, Label: "y", Classes: []string{"no", "yes"}, Features: []model.Feature{{Name: "age", Scale: 1}},
		Categories: []string{"zip", "store", "vip", "month(day)", "hour(seen, unix)", "each(tags)", "bin(spend, 10)"},
		Quantities: []string{"zip", "store", "day", "seen", "spend"},
		Vocabulary: map[string][]string{"zip": {"00700", "90210"}, "store": {"0", "1"}, "vip": {"0", "1"}},
	}}
	signature, err := bundle.Schema.Signature()
	if err != nil {
		t.Fatal(err)
	}
	return &Endpoint{Signature: signature, Schema: &bundle.Schema}, protocol.New(signature, &model.Predictor{Bundle: bundle})
}

func TestTypesFollowTheTrainingData(t *testing.T) {
	e, _ := customers(t)
	got := make(map[string]string)
	for _, f := range e.inputs() {
		got[f.Name] = f.TypeText() + ": " + f.Example
	}
	want := map[string]string{
		"age": "number: 0", "zip": `string or null: "00700"`, "store": `string or number or null: "0"`, "vip": "boolean or null: false",
		"day": `string or null: "2024-12-31"`, "seen": `string or number or null: "2024-12-31 15:04"`,
		"tags": `string or array or null: "a|b"`, "spend": "number or null: 10",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	for _, order := range datetime.Orders {
		for _, function := range []string{"day", "hour"} {
			if _, err := datetime.Parse(strings.Trim(timeExample([]model.Term{{Function: function}}), `"`), order); err != nil {
				t.Errorf("%s: %v", order, err)
			}
		}
	}
}

func TestDecoderAcceptsExactlyWhatTheSchemaDoes(t *testing.T) {
	imported := &Endpoint{Signature: &model.Signature{Inputs: []model.Port{
		{Name: "x", Datatype: "FP32"},
		{Name: "n", Datatype: "INT64"},
		{Name: "flag", Datatype: "BOOL"},
		{Name: "zip", Datatype: "BYTES"},
		{Name: "one", Datatype: "FP32", Shape: []int64{1}},
	}}}
	native, decoder := customers(t)
	values := []string{`1`, `0.5`, `"1"`, `"Infinity"`, `true`, `null`, `[1]`, `["a"]`, `[true]`, `[null]`, `[[1]]`, `[]`, `{"b64": "YQ=="}`}
	parse := func(content []byte, err error) any {
		var value any
		if err != nil || json.Unmarshal(content, &value) != nil {
			t.Fatalf("%s: %v", content, err)
		}
		return value
	}
	for e, m := range map[*Endpoint]*protocol.Model{native: decoder, imported: protocol.New(imported.Signature, nil)} {
		compiler := jsonschema.NewCompiler()
		if err := compiler.AddResource("openapi.json", parse(json.Marshal(e.OpenAPI()))); err != nil {
			t.Fatal(err)
		}
		schema := compiler.MustCompile("openapi.json#/components/schemas/Record")
		for i := range e.Signature.Inputs {
			fields := e.inputs()
			for _, fields[i].Example = range values {
				body := []byte(exampleRecord(fields))
				invalid := schema.Validate(parse(body, nil))
				err := m.Decode(&protocol.Request{Path: protocol.PathPredict, Body: body}, 1<<20, new(protocol.Query))
				if (err == nil) != (invalid == nil) {
					t.Errorf("%s: decoder: %v; schema: %v", body, err, invalid)
				}
			}
		}
	}
}
