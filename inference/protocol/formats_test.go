package protocol

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/model"
)

// table is a client's data, as columns by name.
type table struct {
	records int
	numbers map[string][]float32
	strings map[string][]string
}

// tensor is one column, or all numeric columns together, independent of any encoding.
type tensor struct {
	name    string
	width   int
	floats  []float32
	strings []string
}

// tensors returns the table's tensors in random order. If packed is set, all numeric columns share one.
func (t *table) tensors(m *Model, random *rand.Rand, packed bool) []tensor {
	var all []tensor
	n := m.signature.Numbers
	if packed {
		features := tensor{name: model.FeaturesInput, width: n}
		for i := range t.records {
			for _, p := range m.signature.Inputs[:n] {
				features.floats = append(features.floats, t.numbers[p.Name][i])
			}
		}
		all = append(all, features)
	}
	for i, p := range m.signature.Inputs {
		switch {
		case i >= n:
			all = append(all, tensor{name: p.Name, width: 1, strings: t.strings[p.Name]})
		case !packed:
			all = append(all, tensor{name: p.Name, width: 1, floats: t.numbers[p.Name]})
		}
	}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (t *tensor) shape() []int64 {
	if t.width > 1 {
		return []int64{int64(len(t.floats) / t.width), int64(t.width)}
	}
	return []int64{int64(len(t.floats) + len(t.strings))}
}

// values returns the tensor's JSON values, with nil for a missing number.
func (t *tensor) values() []any {
	var values []any
	for _, x := range t.floats {
		values = append(values, x)
		if x != x {
			values[len(values)-1] = nil
		}
	}
	for _, text := range t.strings {
		values = append(values, text)
	}
	return values
}

// raw returns the binary encoding, with a datatype that represents all values exactly.
func (t *tensor) raw() (datatype string, raw []byte) {
	isWhole := !slices.ContainsFunc(t.floats, func(x float32) bool { return x != float32(math.Trunc(float64(x))) || math.Abs(float64(x)) > 1<<30 })
	for _, x := range t.floats {
		switch {
		case isWhole:
			raw = binary.LittleEndian.AppendUint32(raw, uint32(int32(x)))
		case t.width > 1:
			raw = binary.LittleEndian.AppendUint32(raw, math.Float32bits(x))
		default:
			raw = binary.LittleEndian.AppendUint64(raw, math.Float64bits(float64(x)))
		}
	}
	for _, text := range t.strings {
		raw = append(binary.LittleEndian.AppendUint32(raw, uint32(len(text))), text...)
	}
	switch {
	case t.strings != nil:
		return "BYTES", raw
	case isWhole:
		return "INT32", raw
	case t.width > 1:
		return "FP32", raw
	}
	return "FP64", raw
}

func marshal(tb testing.TB, value any) []byte {
	tb.Helper()
	content, err := json.Marshal(value)
	if err != nil {
		tb.Fatal(err)
	}
	return content
}

// write encodes the table as a request in one of the formats listed in forms.
func (t *table) write(tb testing.TB, m *Model, random *rand.Rand, format string, packed bool) *Request {
	tb.Helper()
	type object map[string]any
	r := inferRequest("")
	all := t.tensors(m, random, packed)
	switch format {
	case "JSON", "JSON, data first", "binary":
		var inputs []any
		var binaryData []byte
		for _, tensor := range all {
			datatype, raw := tensor.raw()
			switch format {
			case "binary":
				binaryData = append(binaryData, raw...)
				inputs = append(inputs, object{"name": tensor.name, "shape": tensor.shape(), "datatype": datatype, "parameters": object{"binary_data_size": len(raw)}})
			case "JSON":
				inputs = append(inputs, struct {
					Name     string  `json:"name"`
					Shape    []int64 `json:"shape"`
					Datatype string  `json:"datatype"`
					Data     []any   `json:"data"`
				}{tensor.name, tensor.shape(), datatype, tensor.values()})
			default:
				inputs = append(inputs, object{"name": tensor.name, "shape": tensor.shape(), "datatype": datatype, "data": tensor.values()})
			}
		}
		r.Body = marshal(tb, object{"inputs": inputs})
		if format == "binary" {
			r.Header.JSONBytes, r.Body = len(r.Body), append(r.Body, binaryData...)
		}
	case "gRPC", "gRPC, raw":
		request := new(inferencev2.ModelInferRequest)
		for _, tensor := range all {
			datatype, raw := tensor.raw()
			input := &inferencev2.ModelInferRequest_InferInputTensor{Name: tensor.name, Shape: tensor.shape(), Datatype: datatype}
			if format == "gRPC, raw" {
				request.RawInputContents = append(request.RawInputContents, raw)
			} else {
				input.Datatype, input.Contents = "FP32", &inferencev2.InferTensorContents{Fp32Contents: tensor.floats}
				for _, text := range tensor.strings {
					input.Datatype, input.Contents.BytesContents = "BYTES", append(input.Contents.BytesContents, []byte(text))
				}
			}
			request.Inputs = append(request.Inputs, input)
		}
		var err error
		if r.Body, err = proto.Marshal(request); err != nil {
			tb.Fatal(err)
		}
		r.Protocol, r.Path = GRPC, "ModelInfer"
	case "rows", "objects", "columns", "records", "envelope":
		r.Path = PathPredictV1
		columns, rows := object{}, []any{}
		for _, tensor := range t.tensors(m, random, false) {
			columns[tensor.name] = tensor.values()
		}
		for i := range t.records {
			row, list := object{}, []any{}
			for _, p := range m.signature.Inputs {
				value := columns[p.Name].([]any)[i]
				row[p.Name], list = value, append(list, value)
			}
			if format == "rows" {
				rows = append(rows, list)
			} else {
				rows = append(rows, row)
			}
		}
		r.Body = marshal(tb, object{"instances": rows})
		if format == "columns" {
			r.Body = marshal(tb, object{"inputs": columns})
		}
		if format == "records" {
			r.Path, r.Body = PathPredict, marshal(tb, rows)
		} else if format == "envelope" {
			r.Path, r.Body = PathPredict, marshal(tb, object{"records": rows})
		}
	}
	return r
}

var requestFormats = []string{"JSON", "JSON, data first", "binary", "gRPC", "gRPC, raw", "rows", "objects", "columns", "records", "envelope"}

// randomTable returns records with numbers of all magnitudes, missing values and strings in several scripts.
func randomTable(m *Model, random *rand.Rand) *table {
	t := &table{records: 1 + random.IntN(5), numbers: make(map[string][]float32), strings: make(map[string][]string)}
	words := []string{"", "Rome", "Zürich", `a "b" \ c`, "東京\n", "7", "7.0", "true", "😀", "</script>", "a|b"}
	for i, p := range m.signature.Inputs {
		for range t.records {
			if i >= m.signature.Numbers {
				t.strings[p.Name] = append(t.strings[p.Name], words[random.IntN(len(words))])
				continue
			}
			x := float32(random.IntN(2000) - 1000)
			switch random.IntN(4) {
			case 0:
				x = float32(random.NormFloat64() * math.Pow10(random.IntN(60)-30))
			case 1:
				x /= 10
			case 2:
				if p.Optional {
					x = float32(math.NaN())
				}
			}
			t.numbers[p.Name] = append(t.numbers[p.Name], x)
		}
	}
	return t
}

// A request decodes to the same records in every encoding.
func TestAllEncodingsDecodeIdentically(t *testing.T) {
	m, q := houseModel(t, "city", "hour(seen)", "each(tags)"), new(Query)
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		table := randomTable(m, random)
		want := ""
		for _, format := range requestFormats {
			r := table.write(t, m, random, format, random.IntN(2) == 0)
			if err := m.Decode(r, 1<<20, q); err != nil {
				t.Fatalf("seed %d, %s: %v\n%q", seed, format, err, r.Body)
			}
			if got := fmt.Sprintf("%q", q); want == "" {
				want = got
			} else if got != want {
				t.Fatalf("seed %d, %s:\ngot  %s\nwant %s\n%q", seed, format, got, want, r.Body)
			}
		}
	}
}

// During a rollout, the feedback token is also in the body, for clients that do not expose headers.
func TestResponseIncludesFeedbackToken(t *testing.T) {
	m := houseModel(t)
	r := inferRequest(`{"inputs":[{"name":"features","shape":[1,2],"datatype":"FP32","data":[3,75]}]}`)
	r.Prediction = "EXq"
	if body := string(respond(t, m, r).Body); !strings.Contains(body, `"parameters":{"prediction":"EXq"}`) {
		t.Error(body)
	}
	r.Protocol, r.Path = GRPC, "ModelInfer"
	r.Body, _ = proto.Marshal(&inferencev2.ModelInferRequest{Inputs: []*inferencev2.ModelInferRequest_InferInputTensor{{
		Name: "features", Datatype: "FP32", Shape: []int64{1, 2}, Contents: &inferencev2.InferTensorContents{Fp32Contents: []float32{3, 75}},
	}}})
	got := new(inferencev2.ModelInferResponse)
	if err := proto.Unmarshal(respond(t, m, r).Body, got); err != nil || got.GetParameters()["prediction"].GetStringParam() != "EXq" {
		t.Errorf("%v, %v", got, err)
	}
}

// The routing key is the same in every encoding.
func TestKeysAreTheSameInAllForms(t *testing.T) {
	m := houseModel(t, "city", "hour(seen)", "each(tags)")
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 1))
		table := randomTable(m, random)
		for _, format := range requestFormats {
			if format == "rows" {
				continue // Positional rows have no names.
			}
			r := table.write(t, m, random, format, random.IntN(2) == 0)
			want := model.PlainValue(table.strings["city"][0])
			if got, found := Key(r, "city"); got != want || found != (want != "") {
				t.Fatalf("seed %d, %s: got key %q, want %q\n%q", seed, format, got, want, r.Body)
			}
			if got, found := Key(r, "user"); found {
				t.Fatalf("seed %d, %s: got key %q for an absent input", seed, format, got)
			}
		}
	}
}

func TestKeysMayBeParametersAndNumbers(t *testing.T) {
	message, err := proto.Marshal(&inferencev2.ModelInferRequest{Parameters: map[string]*inferencev2.InferParameter{
		"user": {ParameterChoice: &inferencev2.InferParameter_Int64Param{Int64Param: 42}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for name, r := range map[string]*Request{
		"a parameter":                    inferRequest(`{"parameters":{"user":"42"},"inputs":[{"name":"x","shape":[1],"datatype":"FP32","data":[3]}]}`),
		"a parameter of gRPC":            {Protocol: GRPC, Body: message},
		"a number":                       inferRequest(`{"inputs":[{"name":"x","data":[[3]]},{"name":"user","shape":[2],"datatype":"INT64","data":[42,43]}]}`),
		"a number with a point":          inferRequest(`{"inputs":[{"name":"user","shape":[2],"datatype":"FP64","data":[42.0,43.0]}]}`),
		"an input before its parameter":  inferRequest(`{"inputs":[{"name":"user","data":["42"]}],"parameters":{"user":"41"}}`),
		"an input after its parameter":   inferRequest(`{"parameters":{"user":"41"},"inputs":[{"name":"user","data":["42"]}]}`),
		"a member of the first instance": inferRequest(`{"instances":[{"x":1,"user":42},{"x":2,"user":43}]}`),
	} {
		if got, found := Key(r, "user"); got != "42" || !found {
			t.Errorf("%s: got %q", name, got)
		}
	}
	for _, body := range []string{``, `{`, `{"inputs":[{"name":"user"}]}`, `{"inputs":[{"name":"user","data":[null]}]}`, `{"inputs":[{"name":"user","data":[{}]}]}`} {
		if got, found := Key(inferRequest(body), "user"); found {
			t.Errorf("%s: got %q", body, got)
		}
	}
}

// The fast path must round exactly as strconv does.
func TestNumbersAreRoundedAsStrconvDoes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	check := func(text string) {
		t.Helper()
		want, err := strconv.ParseFloat(text, 32)
		r := reader{text: []byte(text)}
		if got, ok := r.float(); ok && (err != nil || math.Float32bits(got) != math.Float32bits(float32(want)) || r.pos != len(text)) {
			t.Errorf("%s: got %g, want %g, %v", text, got, want, err)
		}
	}
	fastPath := 0
	const numbers = 20_000
	for range numbers {
		x := math.Float32frombits(random.Uint32())
		if x != x || math.IsInf(float64(x), 0) {
			continue
		}
		next := math.Nextafter32(x, math.MaxFloat32)
		middle := (float64(x) + float64(next)) / 2
		values := []string{
			strconv.FormatFloat(float64(x), 'g', -1, 32), strconv.FormatFloat(middle, 'g', -1, 64), strconv.FormatFloat(middle, 'g', 17, 64),
			strconv.FormatFloat(math.Nextafter(middle, 0), 'g', 17, 64), strconv.FormatFloat(float64(x), 'f', 6, 64),
			strconv.FormatFloat(random.Float64(), 'g', -1, 64),
		}
		for _, text := range values {
			check(text)
		}
		r := reader{text: []byte(values[5])}
		if _, ok := r.float(); ok {
			fastPath++
		}
	}
	if fastPath < numbers*9/10 {
		t.Errorf("only %d of %d Python-style numbers took the fast path", fastPath, numbers)
	}
	for _, text := range []string{"0", "-0", "-0.0", "1e0", "1E+5", "1e-5", "16777217", "16777216.99999999999999999999", "1e38", "3.4028235677973366e38", "3.4028236e38", "1e400", "1e99999999999"} {
		check(text)
	}
	for _, text := range []string{"", "-", "01", "1.", ".5", "1e", "1e+", "+1", "0x10"} {
		r := reader{text: []byte(text)}
		if _, ok := r.float(); ok && r.pos == len(text) {
			t.Errorf("%q was accepted as a JSON number", text)
		}
	}
}

// The reader must agree with encoding/json.
func FuzzReader(f *testing.F) {
	for _, text := range []string{
		`{"a":[1,-2.5e3,null,true,false,"x"],"b":{}}`, `"\u00e9\ud83d\ude00\ud83d\n\/"`, "\"\xff\"", `[[[[]]]]`, ` 0 `, `[1 2]`, `{"a" 1}`, `"\x"`, `01`, `[1,]`, "\"\x01\"", `-`, `tru`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		var want any
		isValid := json.Valid(text) && decoder.Decode(&want) == nil
		r := &reader{text: text}
		got, err := r.any()
		if err == nil {
			err = r.end()
		}
		if r.depth > 0 && err == nil {
			t.Errorf("%q: depth is %d after parsing, want 0", text, r.depth)
		}
		if isValid && (err != nil || !bytes.Equal(marshal(t, got), marshal(t, want))) {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
		if !isValid && err == nil && !bytes.Contains(text, []byte("NaN")) && !bytes.Contains(text, []byte("Infinity")) {
			t.Errorf("%q is invalid JSON, but parsed as %v", text, got)
		}
	})
}

// any reads a value as encoding/json does.
func (r *reader) any() (any, error) {
	switch r.peek() {
	case '[':
		list := []any{}
		err := r.list(func() error {
			element, err := r.any()
			list = append(list, element)
			return err
		})
		return list, err
	case '{':
		object := map[string]any{}
		err := r.object(func(name []byte) (err error) {
			field := string(name)
			object[field], err = r.any()
			return err
		})
		return object, err
	}
	v, err := r.value()
	switch v.kind {
	case kindString:
		return string(v.text), err
	case kindDecimal:
		return json.Number(v.text), err
	case kindBool:
		return v.boolean, err
	}
	return nil, err
}
