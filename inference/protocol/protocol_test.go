package protocol

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// newModel returns a linear model for a schema.
func newModel(tb testing.TB, schema model.Schema) *Model {
	tb.Helper()
	b := &model.Bundle{Schema: schema}
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		tb.Fatal(err)
	}
	b.Parameters = make([]float32, m.NumParameters())
	for i := range b.Parameters {
		b.Parameters[i] = float32(i%5) / 10
	}
	if len(schema.Categories) > 0 {
		if b.Rows, err = m.NewRows(nil, nil); err != nil {
			tb.Fatal(err)
		}
	}
	p, err := model.NewPredictor(b, m)
	if err != nil {
		tb.Fatal(err)
	}
	s, err := schema.Signature()
	if err != nil {
		tb.Fatal(err)
	}
	return New(s, p)
}

// houseModel returns a model with two numeric features, of which the second is optional, and the given categories.
func houseModel(tb testing.TB, categories ...string) *Model {
	mean := float32(80)
	return newModel(tb, model.Schema{
		Edition: edition.Newest, Features: []model.Feature{{Name: "rooms", Scale: 1}, {Name: "area", Scale: 1, Missing: &mean}},
		Categories: categories, Label: "sold", Classes: []string{"no", "yes"},
	})
}

// inferRequest returns a V2 HTTP request with the given body.
func inferRequest(body string) *Request {
	return &Request{Deployment: "houses", Version: &weirv1.ServedVersion{Version: 3}, Path: PathInfer, Header: Header{JSONBytes: -1}, Body: []byte(body)}
}

// String formats the records, with spaces between values and semicolons between records.
func (q *Query) String() string {
	var rows []string
	width := q.model.signature.Numbers
	for i := range q.Records.Count {
		var row []string
		for _, x := range q.Records.Features[i*width:][:width] {
			row = append(row, string(appendFloat(nil, float64(x), 32)))
		}
		for _, column := range q.Records.Columns {
			row = append(row, column[i])
		}
		rows = append(rows, strings.Join(row, " "))
	}
	return strings.Join(rows, "; ")
}

func TestDecodeV2(t *testing.T) {
	numbers, mixed := houseModel(t), houseModel(t, "city", "hour(seen)", "each(tags)")
	for _, c := range []struct {
		model      *Model
		name, body string
		want       string // the records, or part of the error message
	}{
		{numbers, "one tensor for all numbers", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP32","data":[3,75.5]}]}`, "3 75.5"},
		{numbers, "several records, nested", `{"inputs":[{"name":"features","shape":[3,2],"datatype":"FP32","data":[[1,30],[4,100],[7,170]]}]}`, "1 30; 4 100; 7 170"},
		{numbers, "a tensor for each column, in any order", `{"inputs":[{"name":"area","shape":[2],"datatype":"FP32","data":[75.5,30]},{"name":"rooms","shape":[2,1],"datatype":"INT64","data":[[3],[1]]}]}`, "3 75.5; 1 30"},
		{numbers, "values before their names", `{"inputs":[{"data":[3,75.5],"datatype":"FP32","name":"features","shape":[1,2]}]}`, "3 75.5"},
		{numbers, "fields as Go writes them", `{"Inputs":[{"Name":"features","Shape":[1,2],"Datatype":"FP32","Data":[3,75.5]}]}`, "3 75.5"},
		{numbers, "columns that the model does not know", `{"inputs":[{"name":"owner","shape":[1],"datatype":"BYTES","data":["me"]},{"name":"features","shape":[1,2],"datatype":"FP32","data":[3,75.5]}]}`, "3 75.5"},
		{numbers, "numbers of other types", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP64","data":[3,75.5]}]}`, "3 75.5"},
		{numbers, "whole numbers", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"INT64","data":[3,75]}]}`, "3 75"},
		{numbers, "numbers as strings and booleans", `{"inputs":[{"name":"rooms","shape":[1],"datatype":"BYTES","data":[" 3 "]},{"name":"area","shape":[1],"datatype":"BOOL","data":[true]}]}`, "3 1"},
		{numbers, "three spellings of a missing value", `{"inputs":[{"name":"rooms","shape":[3],"datatype":"FP32","data":[1,2,3]},{"name":"area","shape":[3],"datatype":"FP32","data":[null,NaN,"NA"]}]}`, "1 NaN; 2 NaN; 3 NaN"},
		{numbers, "one tensor of any name", `{"inputs":[{"name":"input-0","shape":[1,2],"datatype":"FP64","data":[3,75.5]}]}`, "3 75.5"},
		{mixed, "strings that contain JSON, as MLServer writes them", `{"inputs":[{"name":"features","shape":[2,2],"datatype":"FP32","data":[3,75,4,80]},{"name":"city","shape":[2,1],"datatype":"BYTES","parameters":{"content_type":"pd_json"},"data":["\"Rome\"","7"]},{"name":"seen","shape":[2],"datatype":"BYTES","parameters":{"content_type":"str"},"data":["",""]},{"name":"tags","shape":[2],"datatype":"BYTES","parameters":{"content_type":"base64"},"data":["YXxi",""]}]}`, "3 75 Rome  a|b; 4 80 7  "},
		{numbers, "no records", `{"inputs":[{"name":"features","shape":[0,2],"datatype":"FP32","data":[]}]}`, ""},
		{mixed, "categories as strings", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP32","data":[3,75]},{"name":"city","shape":[1,1],"datatype":"BYTES","data":["Zürich"]},{"name":"seen","shape":[1],"datatype":"BYTES","data":["2024-03-01 14:00"]},{"name":"tags","shape":[1],"datatype":"BYTES","data":["a|b"]}]}`, "3 75 Zürich 2024-03-01 14:00 a|b"},
		{mixed, "an integer as a category", `{"inputs":[{"name":"features","shape":[2,2],"datatype":"FP32","data":[3,75,4,80]},{"name":"city","shape":[2],"datatype":"INT64","data":[7,7.0]},{"name":"seen","shape":[2],"datatype":"BYTES","data":["",null]},{"name":"tags","shape":[2],"datatype":"BYTES","data":["",""]}]}`, "3 75 7  ; 4 80 7  "},

		{numbers, "percentages and currency amounts", `{"inputs":[{"name":"rooms","shape":[2],"datatype":"BYTES","data":["12.5%","3"]},{"name":"area","shape":[2],"datatype":"BYTES","data":["$1,000.50","(5 €)"]}]}`, "12.5 1000.5; 3 -5"},
		{numbers, "a comma before the decimals", `{"inputs":[{"name":"rooms","shape":[1],"datatype":"BYTES","data":["1.234,5"]}]}`, `input "rooms", record 1: "1.234,5" is not a number: use a decimal point`},
		{numbers, "a transposed table", `{"inputs":[{"name":"features","shape":[3,2],"datatype":"FP32","data":[[1,4,7],[30,100,170]]}]}`, `input "features" has a list of 3 values, but shape [3, 2] requires 2`},
		{numbers, "too few values", `{"inputs":[{"name":"features","shape":[2,2],"datatype":"FP32","data":[1,2,3]}]}`, `input "features" has 3 values, but its shape requires 4`},
		{numbers, "too few lists", `{"inputs":[{"name":"features","shape":[2,2],"datatype":"FP32","data":[[1,2]]}]}`, `input "features" has a list of 1 values, but shape [2, 2] requires 2`},
		{numbers, "lists and values", `{"inputs":[{"name":"features","shape":[2,2],"datatype":"FP32","data":[[1,2],3,4]}]}`, `the nesting of its lists does not match shape [2, 2]`},
		{numbers, "values and lists", `{"inputs":[{"name":"features","shape":[2,2],"datatype":"FP32","data":[1,2,[3,4]]}]}`, `input "features", record 2, rooms: expected a single value, got a list`},
		{numbers, "no data", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP32","data":null}]}`, `input "features" has no data`},
		{numbers, "inputs in an object", `{"inputs":{"features":[3,75.5]}}`, `inputs must be a list such as [{"name": "x", "shape": [1], "datatype": "FP32", "data": [3]}], got {"features":[3,75.5]}`},
		{numbers, "a shape of strings", `{"inputs":[{"name":"features","shape":["1","2"],"datatype":"FP32","data":[3,75.5]}]}`, `the shape of an input must be a list of integers such as [1, 2], got ["1","2"]`},
		{numbers, "an id that is a number", `{"id":42,"inputs":[]}`, `id must be a string, got 42`},
		{numbers, "an output twice", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP32","data":[3,75.5]}],"outputs":[{"name":"label"},{"name":"label"}]}`, `lists output "label" twice`},
		{numbers, "an unknown output", `{"outputs":[{"name":"score"}]}`, `unknown output "score" in the request; the model has "label" and "probabilities"`},
		{numbers, "protocol V1", `{"instances":[[3,75.5]]}`, `this is a V1 protocol request, with "instances"`},
		{numbers, "an input twice", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP32","data":[3,75.5]},{"name":"rooms","shape":[1],"datatype":"FP32","data":[3]}]}`, `input "rooms" appears twice`},
		{numbers, "a missing column", `{"inputs":[{"name":"rooms","shape":[1],"datatype":"FP32","data":[3]}]}`, `input "area" is missing; every input is required, so send null if it has no value; the model expects "features" with 2 numbers per record, or each feature by name: "rooms", "area"`},
		{numbers, "a missing column that cannot be null", `{"inputs":[{"name":"area","shape":[1],"datatype":"FP32","data":[3]}]}`, `input "rooms" is missing; the model expects`},
		{numbers, "a misspelled name", `{"inputs":[{"name":"rooms","shape":[1],"datatype":"FP32","data":[3]},{"name":"Area","shape":[1],"datatype":"FP32","data":[3]}]}`, `input "area" is missing, and "Area" is unknown`},
		{numbers, "no inputs", `{}`, `input "features" is missing`},
		{numbers, "columns of different lengths", `{"inputs":[{"name":"rooms","shape":[3],"datatype":"FP32","data":[3,4,5]},{"name":"area","shape":[2],"datatype":"FP32","data":[3,4]}]}`, `input "area" has 2 records, but "rooms" has 3`},
		{numbers, "a non-numeric string", `{"inputs":[{"name":"features","shape":[2,2],"datatype":"FP32","data":[1,2,3,"many"]}]}`, `input "features", record 2, area: "many" is not a number`},
		{numbers, "a number that is too large", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP64","data":[1,1e39]}]}`, `input "features", record 1, area: 1e39 is out of range for a 32-bit number`},
		{numbers, "a missing value that the model needs", `{"inputs":[{"name":"rooms","shape":[2],"datatype":"FP32","data":[3,null]},{"name":"area","shape":[2],"datatype":"FP32","data":[3,4]}]}`, `input "rooms", record 2: the value is missing`},
		{numbers, "an infinite value", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP32","data":[-Infinity,1]}]}`, `the value of rooms is infinite`},
		{numbers, "an unknown datatype", `{"inputs":[{"name":"features","shape":[1,2],"datatype":"float32","data":[3,75.5]}]}`, `input "features": unknown datatype "float32"; use a protocol datatype such as FP32`},
		{numbers, "no JSON", `rooms=3`, `the request is not valid JSON: at byte 1, expected a value, got "rooms=3"`},
		{numbers, "JSON that ends early", `{"inputs":[{"name":"features"`, `at byte 30, expected a comma or }, got end of input`},
		{numbers, "trailing data", `{} {}`, `at byte 4, expected end of input, got "{}"`},
		{numbers, "a shape that is too large", `{"inputs":[{"name":"features","shape":[4294967296,4294967296],"datatype":"FP32","data":[1]}]}`, `cannot have the shape [4294967296, 4294967296]`},
	} {
		q := new(Query)
		err := c.model.Decode(inferRequest(c.body), 1<<20, q)
		if err == nil && c.want != q.String() {
			t.Errorf("%s: got records %q, want %q", c.name, q, c.want)
		}
		var statusErr *StatusError
		if err != nil && (!errors.As(err, &statusErr) || statusErr.Code != http.StatusBadRequest || c.want == "" || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s:\ngot  %v\nwant %s", c.name, err, c.want)
		}
	}
}

// Binary tensors of every datatype decode to the same values.
func TestAllDatatypesAreRead(t *testing.T) {
	m := houseModel(t)
	for datatype, data := range map[string]string{
		"UINT8": "\x03\x01", "UINT16": "\x03\x00\x01\x00", "UINT32": "\x03\x00\x00\x00\x01\x00\x00\x00", "UINT64": "\x03\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00",
		"INT8": "\x03\x01", "INT16": "\x03\x00\x01\x00", "INT32": "\x03\x00\x00\x00\x01\x00\x00\x00", "INT64": "\x03\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00",
		"FP16": "\x00\x42\x00\x3c", "BF16": "\x40\x40\x80\x3f", "FP32": "\x00\x00\x40\x40\x00\x00\x80\x3f", "FP64": "\x00\x00\x00\x00\x00\x00\x08\x40\x00\x00\x00\x00\x00\x00\xf0\x3f",
		"BYTES": "\x03\x00\x00\x003.0\x01\x00\x00\x001",
	} {
		head := fmt.Sprintf(`{"inputs":[{"name":"features","shape":[1,2],"datatype":%q,"parameters":{"binary_data_size":%d}}]}`, datatype, len(data))
		r := inferRequest(head + data)
		r.Header.JSONBytes = len(head)
		q := new(Query)
		if err := m.Decode(r, 1<<20, q); err != nil || q.String() != "3 1" {
			t.Errorf("%s: %v, %v", datatype, q, err)
		}
	}
	for _, datatype := range []string{"INT8", "INT16", "INT32", "INT64"} {
		v := datatypes[datatype].read([]byte("\xfe\xff\xff\xff\xff\xff\xff\xff"))
		if x, err := v.number(&m.markers); x != -2 || err != nil || v.String() != "-2" {
			t.Errorf("%s: %v, %v", datatype, x, err)
		}
	}
}

// Values are converted to an imported model's datatypes, and rejected if they do not fit.
// 'weir predict' sends the cells of a file as strings.
func TestImportedNumericColumnTakesTheCellsOfATable(t *testing.T) {
	m := New(&model.Signature{Inputs: []model.Port{{Name: "x", Datatype: "FP64"}}}, nil)
	var q Query
	r := inferRequest(`{"inputs":[{"name":"x","shape":[5],"datatype":"BYTES","data":["", "NA", "True", "false", "0.1"]}]}`)
	if err := m.Decode(r, 1<<20, &q); err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"NaN", "NaN", "1", "0", "0.1"} {
		if got := q.Tensors[0].Values().Text(i); got != want {
			t.Errorf("value %d: got %s, want %s", i, got, want)
		}
	}
}

func TestImportedModelDatatypeConversion(t *testing.T) {
	for datatype, c := range map[string]struct{ valid, invalid string }{
		"BOOL": {"true", "2"}, "UINT8": {"255", "256"}, "INT8": {"-128", "-129"}, "UINT64": {"18446744073709551615", "-1"}, "INT64": {"-9223372036854775808", "9223372036854775808"},
		"FP16": {"0.5", `"half"`}, "BF16": {"0.5", `"half"`}, "FP32": {"1.5", "1e39"}, "FP64": {"1e39", `"half"`}, "BYTES": {`"half"`, "[1]"},
	} {
		ports := []model.Port{{Name: "x", Datatype: datatype}}
		m := New(&model.Signature{Inputs: ports, Outputs: ports}, nil)
		send := func(value string) string {
			a := respond(t, m, inferRequest(`{"inputs":[{"name":"any","shape":[1],"datatype":"FP64","data":[`+value+`]}]}`))
			return string(a.Body)
		}
		if got := send(c.valid); !strings.Contains(got, `"data":[`+strings.ReplaceAll(c.valid, "1e39", "1e+39")+`]`) {
			t.Errorf("%s of %s: %s", datatype, c.valid, got)
		}
		if got := send(c.invalid); !strings.Contains(got, `"error":"input \"x\"`) {
			t.Errorf("%s of %s: %s", datatype, c.invalid, got)
		}
	}
}
