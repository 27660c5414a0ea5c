package protocol

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

func TestPlainRecordsAreDecoded(t *testing.T) {
	m := houseModel(t, "city", "each(records)")
	for body, want := range map[string]string{
		`{"rooms": 3, "area": 75, "city": "rome", "records": ["a", "b"], "id": 7, "datatype": {}}`:                                "3 75 rome a|b",
		"\ufeff" + `{"rooms": 3, "area": 75, "city": "7", "records": []}`:                                                         "3 75 7 ",
		`[{"features": [3, 75], "city": null, "records": "a"}, {"records": "b", "city": "oslo", "features": [1, 2]}]`:             "3 75  a; 1 2 oslo b",
		`{"context": {"city": "rome", "records": "a", "area": 9}, "records": [{"rooms": 1, "area": 2}, {"area": 4, "rooms": 3}]}`: "1 2 rome a; 3 4 rome a",
		`{"records": [{}, {}], "id": null, "context": {"city": "rome", "records": "a", "features": [1, 2]}}`:                      "1 2 rome a; 1 2 rome a",
	} {
		q := new(Query)
		if err := m.Decode(requestTo(PathPredict, body), 1<<20, q); err != nil || q.String() != want || q.ID() != "" {
			t.Errorf("%s: got %q, %v, want %q", body, q, err, want)
		}
	}
}

func TestErrorsNameTheRecordAndField(t *testing.T) {
	const valid = `{"rooms": 3, "area": 75, "city": "rome"}`
	native, imported := houseModel(t, "city"), New(importedHouses(), nil)
	for body, want := range map[string]string{
		`[` + valid + `, {"rooms": "many", "area": 1, "city": ""}]`: `record 2, field "rooms": expected a number, got the string "many"`,
		`[` + valid + `, {"rooms": 1, "area": 1}]`:                  `record 2, field "city": the field is missing; send null if it has no value`,
		`[{"rooms": 1, "area": 1}, ` + valid + `]`:                  `record 1, field "city": the field is missing; send null if it has no value`,
		`[` + valid + `, {"room": 1, "area": 1, "city": ""}]`:       `record 2, field "rooms": the field is missing; the record has "room", which the model does not read`,
		`{"rooms": 1, "area": 1, "City": ""}`:                       `record 1, field "city": the field is missing; the record has "City", which the model does not read`,
		`{"rooms": 1, "rooms": 2}`:                                  `record 1: input "rooms" appears twice`,
		`[` + valid + `, {"rooms": 1, "rooms": 2}]`:                 `record 2, field "rooms": the field appears twice`,
		`{"city": {"name": "rome"}}`:                                `record 1, field "city": expected a string, got an object`,
		`[` + valid + `, [1, 2, "rome"]]`:                           `invalid request: record 2 must be an object with a value for each field, got [1, 2, "rome"]`,
		`{"records": [` + valid + `], "parameter": {}}`:             `unknown member "parameter" beside "records" (did you mean "parameters"?)`,
		`{"records": [{"rooms": 1}], "context": {"area": "x"}}`:     `context: input "area"`,
		`{"instances": [` + valid + `]}`:                            `the fields are nested in "instances"; send that list as the whole body`,
		`{"records": ` + valid + `}`:                                `the fields are nested in "records"; make it a list`,
		`{"data": ` + valid + `}`:                                   `the fields are nested in "data"; move them`,
		`{"rooms": true}`:                                           `field "rooms": expected a number, got true`,
		`{"rooms": "Infinity"}`:                                     `field "rooms": expected a number, got the string "Infinity"`,
		`{"rooms": -Infinity}`:                                      `field "rooms": expected a number`,
		`{"rooms": [3]}`:                                            `field "rooms": expected a number, got a list`,
		`{"rooms": {"v": 1}}`:                                       `field "rooms": expected a number, got an object`,
		`{"city": 700}`:                                             `field "city": expected a string, got the number 700; send it in quotes`,
		`{"records": [{}], "context": {"area": true}}`:              `expected a number, got true`,
		`{"records": []}`:                                           `the list of records is empty`,
		`[]`:                                                        `the list of records is empty`,
		``:                                                          `the body must be a JSON object`,
		valid + valid:                                               `the request is not valid JSON`,
	} {
		for _, m := range []*Model{native, imported} {
			if err := m.Decode(requestTo(PathPredict, body), 1<<20, new(Query)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %s", body, err, want)
			}
		}
	}
	err := native.Decode(requestTo(PathPredict, `[`+valid+`, {"rooms": null, "area": 1, "city": ""}]`), 1<<20, new(Query))
	if err == nil || !strings.HasPrefix(err.Error(), `record 2, field "rooms": `) {
		t.Errorf("a null that cannot be imputed: got %v", err)
	}
	for _, body := range []string{valid, `[ ` + valid + `]`} {
		if err := native.Decode(inferRequest(body), 1<<20, new(Query)); err == nil || !strings.Contains(err.Error(), "/v2/models/NAME/predict") {
			t.Errorf("%s to /infer: got %v", body, err)
		}
	}
}

func TestDateErrorsAdviseTheClient(t *testing.T) {
	m, q := houseModel(t, "month(day)"), new(Query)
	if err := m.Decode(requestTo(PathPredict, `{"rooms": 3, "area": 75, "day": "06/01/2024"}`), 1<<20, q); err != nil {
		t.Fatal(err)
	}
	err := q.WrapError(m.predictor.Predict(t.Context(), q.Records, make([]float32, 2), nil))
	if want := `record 1, field "day": "06/01/2024" is not in a date format that the model reads; send ISO 8601`; err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("got %v", err)
	}
}

func TestNamedResults(t *testing.T) {
	features := []model.Feature{{Name: "x", Scale: 1}}
	several := newModel(t, model.Schema{Edition: edition.Newest, Features: features, Label: "y", Target: &model.Feature{Scale: 1}})
	several = New(&model.Signature{
		Inputs: several.signature.Inputs, Numbers: 1, Labels: []string{"prediction", "buy"},
		Outputs: []model.Port{{Name: "prediction", Datatype: "FP32"}, {Name: "buy", Datatype: "FP32"}},
	}, several.predictor)
	text := func(values ...string) (raw []byte) {
		return (&output{strings: values}).appendRaw(nil)
	}
	floats := func(values ...float32) []byte { return (&output{floats: values}).appendRaw(nil) }
	imported := func(classes []string, outputs ...model.Port) *Model {
		return New(&model.Signature{Inputs: []model.Port{{Name: "x", Datatype: "FP32"}}, Outputs: outputs, Classes: classes}, nil)
	}
	classifier := imported([]string{"no", `"yes"`},
		model.Port{Name: "label", Datatype: "BYTES"}, model.Port{Name: "probabilities", Datatype: "FP32", Shape: []int64{2}})
	reordered, err := classifier.WithLayout(layoutOf(&model.Signature{Inputs: classifier.signature.Inputs, Classes: []string{`"yes"`, "no"}}))
	if err != nil {
		t.Fatal(err)
	}
	classes := Result{Tensors: []Tensor{{"BYTES", []int64{2}, text("no", `"yes"`)}, {"FP32", []int64{2, 2}, floats(1, 0, 0.25, 0.75)}}}
	for _, c := range []struct {
		name   string
		model  *Model
		result Result
		want   string
	}{
		{
			"classes", newModel(t, model.Schema{Features: features, Label: "y", Classes: []string{"no", "yes"}}),
			Result{Values: []float32{0.9, 0.1, 0, 1}},
			`[{"label":"no","probabilities":{"no":0.9,"yes":0.1}},{"label":"yes","probabilities":{"no":0,"yes":1}}]`,
		},
		{
			"regression", newModel(t, model.Schema{Features: features, Label: "y", Target: &model.Feature{Scale: 1}}),
			Result{Values: []float32{1.5, -2}},
			`[{"value":1.5},{"value":-2}]`,
		},
		{"several labels", several, Result{Values: []float32{1, 2, 3, 4}}, `[{"prediction":1,"buy":2},{"prediction":3,"buy":4}]`},
		{
			"imported classes", classifier, classes,
			`[{"label":"no","probabilities":{"no":1,"\"yes\"":0}},{"label":"\"yes\"","probabilities":{"no":0.25,"\"yes\"":0.75}}]`,
		},
		{
			"classes in a layout", reordered, classes,
			`[{"label":"no","probabilities":{"\"yes\"":0,"no":1}},{"label":"\"yes\"","probabilities":{"\"yes\"":0.75,"no":0.25}}]`,
		},
		{
			"imported tensors", imported(nil, model.Port{Name: "prediction", Datatype: "FP32", Shape: []int64{1}}, model.Port{Name: "grid", Datatype: "FP32", Shape: []int64{-1, 1}}),
			Result{Tensors: []Tensor{{"FP32", []int64{2, 1}, floats(5, 6)}, {"FP32", []int64{2, 2, 1}, floats(1, 2, 3, 4)}}},
			`[{"value":5,"grid":[[1],[2]]},{"value":6,"grid":[[3],[4]]}]`,
		},
		{
			"no row per record", imported(nil, model.Port{Name: "state", Datatype: "FP32"}),
			Result{Tensors: []Tensor{{"FP32", []int64{1}, floats(5)}}},
			`output "state" has shape [1], which cannot be divided`,
		},
	} {
		r, q := requestTo(PathPredict, `{"id": "order-1", "records": [{"x": 1}, {"x": 2}]}`), new(Query)
		r.RequestID, r.Prediction = "r1", "token"
		if err := c.model.Decode(r, 1<<20, q); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		a, err := c.model.Encode(r, q, &c.result)
		if err != nil {
			if !strings.HasPrefix(err.Error(), c.want) {
				t.Errorf("%s: %v", c.name, err)
			}
		} else if want := `{"model":"houses","version":3,"request_id":"r1","id":"order-1","prediction_id":"token","results":` + c.want + `}`; string(a.Body) != want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.name, a.Body, want)
		}
	}
}

func TestKeysAndColumnsOfPlainRecords(t *testing.T) {
	for _, body := range []string{
		`{"rooms": 1, "user": 7}`, `[{"user": "7"}, {"user": 8}]`, `{"records": [{"user": 7}]}`, "\ufeff" + `{"user": 7}`,
		`{"records": [{}], "context": {"user": 7}}`, `{"records": [{}], "parameters": {"user": 7}}`,
	} {
		if key, found := Key(requestTo(PathPredict, body), "user"); key != "7" || !found {
			t.Errorf("%s: got the key %q", body, key)
		}
	}
	r := requestTo(PathPredict, `[{"rooms": 1, "area": 2, "order": 17}, {"rooms": 1, "area": 2, "order": "x"}]`)
	if got := houseModel(t).Column(r, "order", 1<<20); !slices.Equal(got, []string{"17", "x"}) {
		t.Errorf("got the column %q", got)
	}
}

// FuzzPlainResponses checks that a response is JSON with one result per record, for a native and an imported model.
func FuzzPlainResponses(f *testing.F) {
	ports := []model.Port{{Name: "rooms", Datatype: "FP32", Shape: []int64{-1}}, {Name: "city", Datatype: "BYTES"}}
	models := []*Model{houseModel(f, "city"), New(&model.Signature{Inputs: ports, Outputs: ports}, nil)} // The second returns its inputs.
	f.Add(`{"rooms": 3, "area": null, "city": "rome"}`)
	f.Add(`[{"rooms": [1, 2], "city": {"b64": "YQ=="}}, {"rooms": [3, 4], "city": 1}]`)
	f.Add(`{"id": "\u0000", "records": [{"rooms": []}, {"rooms": []}], "context": {"city": "é"}}`)
	f.Fuzz(func(t *testing.T, body string) {
		for _, m := range models {
			r, q := requestTo(PathPredict, body), new(Query)
			if err := m.Decode(r, 1<<20, q); err != nil || q.Top().Count > 0 || q.Explains() {
				continue // Package serve computes rankings and explanations.
			}
			var response struct{ Results []map[string]any }
			if a := respond(t, m, r); a.Code == codeOK && (json.Unmarshal(a.Body, &response) != nil || len(response.Results) != q.Records.Count) {
				t.Errorf("%d records: got %s", q.Records.Count, a.Body)
			}
		}
	})
}
