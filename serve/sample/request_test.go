package sample_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/sample"
)

// apartmentSchema returns the schema of a binary classifier with a numeric feature and a category.
func apartmentSchema() model.Schema {
	return model.Schema{
		Features:   []model.Feature{{Name: "rooms", Offset: 3, Scale: 0.5}},
		Categories: []string{"city"}, Vocabulary: map[string][]string{"city": {"rome", "oslo"}},
		Label: "dear", Classes: []string{"no", "yes"},
	}
}

func signature(t *testing.T, s model.Schema) *model.Signature {
	t.Helper()
	found, err := s.Signature()
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestRequestNamesInputs(t *testing.T) {
	s := signature(t, apartmentSchema())
	for _, test := range []struct{ name, record, want string }{
		{"numbers and strings", `{"city": "oslo", "rooms": 2, "street": "x"}`, `{"inputs":[{"name":"rooms","datatype":"FP32","shape":[1],"data":[2]},{"name":"city","datatype":"BYTES","shape":[1],"data":["oslo"]}]}`},
		{"a number as a string", `{"rooms": "2.50"}`, `{"inputs":[{"name":"rooms","datatype":"BYTES","shape":[1],"data":["2.50"]}]}`},
		{"a missing value", `{"rooms": null}`, `{"inputs":[{"name":"rooms","datatype":"FP32","shape":[1],"data":[null]}]}`},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, err := sample.Request(s, []string{test.record}, sample.Parameters{})
			if err != nil || string(got) != test.want {
				t.Errorf("got  %s (%v)\nwant %s", got, err, test.want)
			}
		})
	}
	for _, invalid := range [][]string{nil, {"[]"}, {"null"}, {"{"}} {
		if got, err := sample.Request(s, invalid, sample.Parameters{}); err == nil {
			t.Errorf("%q became %s", invalid, got)
		}
	}
	images := &model.Signature{Inputs: []model.Port{{Name: "pixels", Datatype: "FP32", Shape: []int64{2, 3}}}}
	got, err := sample.Request(images, []string{`{"pixels": [[1,2,3],[4,5,6]]}`}, sample.Parameters{})
	if err != nil || !strings.Contains(string(got), `"shape":[1,2,3]`) {
		t.Errorf("an image became %s (%v)", got, err)
	}
}

func TestParseResponseNamesClasses(t *testing.T) {
	s := signature(t, apartmentSchema())
	response, err := sample.ParseResponse(s, []byte(`{"model_version": "3", "parameters": {"unknown_categories": "city, street"}, "outputs": [
		{"name": "label", "datatype": "BYTES", "shape": [2], "data": ["yes", "no"]},
		{"name": "probabilities", "datatype": "FP32", "shape": [2, 2], "data": [0.25, 0.75, 0.9, 0.1]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	first, second := response.Predictions[0], response.Predictions[1]
	if first.Label != "yes" || first.Probabilities[0].Name != "yes" || first.Probabilities[0].Probability != 0.75 || second.Probabilities[0].Name != "no" || len(response.Unknown) != 2 {
		t.Errorf("got %v", response)
	}
	imported := &model.Signature{Inputs: []model.Port{{Name: "x", Datatype: "FP32"}}}
	response, err = sample.ParseResponse(imported, []byte(`{"outputs": [{"name": "label", "shape": [1], "data": [7]}, {"name": "scores", "shape": [1, 2], "data": [0.5, 1]}]}`))
	if err != nil || response.Predictions[0].Outputs["label"] != "7" || response.Predictions[0].Outputs["scores"] != "[0.5,1]" {
		t.Errorf("imported model: %v (%v)", response, err)
	}
	for _, invalid := range []string{"", "{}", `{"outputs": [{"name": "label", "shape": [2], "data": ["a"]}]}`, `{"outputs": [{"name": "label", "shape": [0], "data": []}]}`} {
		if response, err := sample.ParseResponse(s, []byte(invalid)); err == nil {
			t.Errorf("%s became %v", invalid, response)
		}
	}
}

func TestExamplesUseRecordOrDefaults(t *testing.T) {
	schema := apartmentSchema()
	s := signature(t, schema)
	examples := func(record map[string]string) string {
		d := sample.Describe(s, &schema, record)
		sample.AddCommands(d, "flats", "http://localhost:8000", "/v2/models/flats", false)
		request := strings.ReplaceAll(d.Curl[strings.Index(d.Curl, "'")+1:len(d.Curl)-1], `'\''`, "'")
		if !json.Valid([]byte(request)) {
			t.Errorf("the curl command has invalid JSON: %s", request)
		}
		return d.Command
	}
	if got, want := examples(nil), "weir predict flats 3,rome"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got, want := examples(map[string]string{"rooms": "2.5", "city": ""}), "weir predict flats 2.5,"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got, want := examples(map[string]string{"rooms": "-1", "city": "o'slo"}), `weir predict flats -- '-1,o'\''slo'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestCommandsFitEachKindOfInput(t *testing.T) {
	schema := model.Schema{
		Features:   []model.Feature{{Name: "distance", Offset: -732.8}, {Name: "wind"}},
		Categories: []string{"origin", "hour(when) * origin", "each(tags)", "bin(age, 10)"}, Classes: []string{"late", "punctual"},
	}
	d := sample.Describe(signature(t, schema), &schema, nil)
	sample.AddCommands(d, "flights@2", "http://node:8000", "/v2/models/flights/versions/2", false)
	if want := "weir predict flights@2 -- '-733,0,ORIGIN,2006-01-02 15:04,a|b,10'"; d.Command != want {
		t.Errorf("got  %s\nwant %s", d.Command, want)
	}
	const want = `curl -s http://node:8000/v2/models/flights/versions/2/infer -d '{"inputs": [{"name": "distance", "shape": [1], "datatype": "FP32", "data": [-733]},
    {"name": "wind", "shape": [1], "datatype": "FP32", "data": [0]},
    {"name": "origin", "shape": [1], "datatype": "BYTES", "data": ["ORIGIN"]},
    {"name": "when", "shape": [1], "datatype": "BYTES", "data": ["2006-01-02 15:04"]},
    {"name": "tags", "shape": [1], "datatype": "BYTES", "data": ["a|b"]},
    {"name": "age", "shape": [1], "datatype": "BYTES", "data": ["10"]}]}'`
	if d.Curl != want {
		t.Errorf("got  %s\nwant %s", d.Curl, want)
	}
}
