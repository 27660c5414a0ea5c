package serving

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
)

// newAdder returns a predictor for a fake model with the numbers a and b and the string c, which predicts a + b +
// len(c). It rejects a record without a.
func newAdder(t *testing.T) *predictor {
	t.Helper()
	requests := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests++
		if requests == 3 { // Simulate a server that is shutting down.
			http.Error(w, `{"error": "not now"}`, http.StatusServiceUnavailable)
			return
		}
		body, err := io.ReadAll(r.Body)
		if err != nil || len(body) > 16<<20 {
			t.Errorf("a request of %d bytes: %v", len(body), err)
		}
		header, err := strconv.Atoi(r.Header.Get("Inference-Header-Content-Length"))
		var request struct{ Inputs []modelTensor }
		if err != nil || json.Unmarshal(body[:header], &request) != nil {
			t.Errorf("%v in %.100q", err, body)
		}
		numbers, stringData := body[header:], body[header+request.Inputs[0].Parameters.BinaryDataSize:]
		var sums []string
		for range request.Inputs[0].Shape[0] {
			value := func() float32 {
				v := math.Float32frombits(binary.LittleEndian.Uint32(numbers))
				numbers = numbers[4:]
				return v
			}
			a, b, length := value(), value(), binary.LittleEndian.Uint32(stringData)
			stringData = stringData[4+length:]
			if a != a {
				http.Error(w, fmt.Sprintf(`{"error": "record %d: the output is NaN"}`, len(sums)+1), http.StatusBadRequest)
				return
			}
			if b != b {
				b = -1
			}
			sums = append(sums, fmt.Sprint(a+b+float32(length)))
		}
		if len(stringData) > 0 {
			t.Errorf("%d bytes follow the last record", len(stringData))
		}
		fmt.Fprintf(w, `{"model_name": "adder", "model_version": "1", "outputs": [{"name": "prediction", "data": [%s]}]}`, strings.Join(sums, ","))
	}))
	t.Cleanup(server.Close)
	p := &predictor{http: new(httpClient), url: server.URL, deployment: "adder", classes: 1}
	if err := json.Unmarshal([]byte(`[{"name": "features", "datatype": "FP32", "shape": [-1, 2], "parameters": {"columns": ["a", "b"], "missing_values": ["NA"]}},
		{"name": "c", "datatype": "BYTES", "shape": [-1]}]`), &p.inputs); err != nil {
		t.Fatal(err)
	}
	return p
}

// predictFile runs predictAll on a file with the given content, and returns the output lines and the error.
func predictFile(t *testing.T, name, content string) ([]string, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	source := recordSource{file: path, out: &out, progress: transfer.ReadProgress{Out: io.Discard}}
	err := source.predictAll(t.Context(), newAdder(t), &predictionWriter{out: &out, notes: io.Discard})
	return strings.Split(strings.TrimSpace(out.String()), "\n"), err
}

// Every record gets a prediction, in order, for any file size and column order.
func TestPredictFileCoversAllRecords(t *testing.T) {
	const records = 3*maxBatchRecords + 5
	var bare, table, lines strings.Builder
	table.WriteString("label;c;b;a\n")
	want := []string{"PREDICTION"}
	for i := range records {
		fmt.Fprintf(&bare, "%d,0.5,%s\n", i, strings.Repeat("x", i%3))
		fmt.Fprintf(&table, "yes;%s;0.5;%d\n", strings.Repeat("x", i%3), i)
		fmt.Fprintf(&lines, `{"a": %d, "b": 0.5, "c": %q}`+"\n", i, strings.Repeat("x", i%3))
		want = append(want, fmt.Sprint(float64(i)+0.5+float64(i%3)))
	}
	for name, content := range map[string]string{"bare.csv": bare.String(), "records": bare.String(), "table.csv": table.String(), "a.jsonl": lines.String()} {
		if got, err := predictFile(t, name, content); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %d lines, %v; want %d", name, len(got), err, len(want))
		}
	}
}

func TestPredictNamesARejectedRecordAfterThePrecedingPredictions(t *testing.T) {
	for _, preceding := range []int{0, 2, maxBatchRecords, maxBatchRecords + 3} {
		lines, err := predictFile(t, "a.csv", "a,b,c\n"+strings.Repeat("1,2,xy\n", preceding)+"NA,2,x\n1,2,x\n")
		if want := fmt.Sprintf("record %d: the output is NaN", preceding+1); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
		if !slices.Equal(lines[1:], slices.Repeat([]string{"5"}, preceding)) {
			t.Errorf("got %d predictions, want 5 for each of %d records", len(lines)-1, preceding)
		}
	}
}

func TestPredictRejectsInvalidRecords(t *testing.T) {
	for content, want := range map[string]string{
		"a,b,c\n1,2,x\n1,two,x\n": `a.csv:3: column b: "two" is not a number`,
		"1,2,x\n1,2\n":            "a.csv:2: the record has 2 columns",
		"a,c\n1,x\n":              `a.csv has no column "b"`,
		"A,B,C\n1,2,x\n":          `a.csv has no column "a" (did you mean "A"?`,
		"1,2\n":                   "a.csv: the first record has 2 values, but there are 3 columns: a, b, c",
		"a,b,c\n":                 "a.csv: no records",
	} {
		got, err := predictFile(t, "a.csv", content)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", content, err, want)
		}
		if hasValidRecord := strings.HasSuffix(content, "two,x\n") || strings.HasPrefix(content, "1,2,x"); hasValidRecord && !slices.Equal(got, []string{"PREDICTION", "4"}) {
			t.Errorf("%q: output for the preceding record is %q", content, got)
		}
	}
	path := filepath.Join(t.TempDir(), "records.csv")
	if err := os.WriteFile(path, []byte("a,b,c\n1,2,x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	named := recordSource{values: []string{path}, out: io.Discard, progress: transfer.ReadProgress{Out: io.Discard}}
	if err := named.predictAll(t.Context(), newAdder(t), &predictionWriter{out: io.Discard, notes: io.Discard}); err == nil || !strings.Contains(err.Error(), "use --file "+path) {
		t.Errorf("file name passed as values: got %v", err)
	}
	if got, err := predictFile(t, "a.csv", "a,b,c\n1,NA,NA\n"); err != nil || got[1] != "2" {
		t.Errorf("a missing value: %q, %v", got, err)
	}
}

// gatewayOnlyCluster is a cluster with a gateway and no deployments.
type gatewayOnlyCluster struct {
	weirv1.ControlClient
	gateway string
}

func (c gatewayOnlyCluster) ListDeployments(context.Context, *weirv1.ListDeploymentsRequest, ...grpc.CallOption) (*weirv1.ListDeploymentsResponse, error) {
	return &weirv1.ListDeploymentsResponse{}, nil
}

func (c gatewayOnlyCluster) ListNodes(context.Context, *weirv1.ListNodesRequest, ...grpc.CallOption) (*weirv1.ListNodesResponse, error) {
	return &weirv1.ListNodesResponse{Nodes: []*weirv1.Node{{Connected: true, Gateway: c.gateway}}}, nil
}

// An imported model must not be mistaken for a native one because its outputs have the same names.
func TestImportedOutputsMayUseNativeNames(t *testing.T) {
	for _, outputs := range []string{
		`{"name": "probabilities", "datatype": "FP32", "shape": [1, 3], "data": [0, 0.5, 0.5]}`,
		`{"name": "label", "datatype": "INT64", "shape": [1], "data": [2]}, {"name": "probabilities", "datatype": "FP32", "shape": [1, 3], "data": [0, 0.5, 0.5]}`,
		`{"name": "prediction", "datatype": "FP32", "shape": [1, 2], "data": [1, 2]}`,
	} {
		a, err := parsePredictions(http.StatusOK, []byte(`{"outputs": [`+outputs+`]}`))
		if err != nil || a.records() != 1 || len(a.Outputs) != strings.Count(outputs, "name") {
			t.Errorf("%s: %+v, %v", outputs, a, err)
		}
	}
}

// A version can be requested without a deployment, and an imported model's outputs are printed by name.
func TestPredictByModelVersion(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v2/models/iris/versions/champion":
			fmt.Fprint(w, `{"inputs": [{"name": "x", "datatype": "INT64", "shape": [-1, 2]}], "outputs": [{"name": "scores", "datatype": "FP64", "shape": [-1, 2]}]}`)
		case "/v2/models/iris/versions/champion/infer":
			body, err := io.ReadAll(r.Body)
			if err != nil || !bytes.HasSuffix(body, []byte("\x01\x00\x00\x003\x02\x00\x00\x0042")) {
				t.Errorf("got request %q, %v", body, err)
			}
			fmt.Fprint(w, `{"model_name": "iris", "model_version": "7", "outputs": [{"name": "scores", "datatype": "FP64", "shape": [1, 2], "data": [0.5, 2]}, {"name": "label", "datatype": "INT64", "shape": [1], "data": [1]}]}`)
		default:
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"error": "iris has no version 9"}`)
		}
	}))
	defer server.Close()
	client := gatewayOnlyCluster{gateway: strings.TrimPrefix(server.URL, "http://")}
	var out strings.Builder
	q := recordSource{values: []string{"3,42"}, out: &out, progress: transfer.ReadProgress{Out: io.Discard}}
	p, err := newPredictor(t.Context(), client, "iris@champion")
	if err != nil {
		t.Fatal(err)
	}
	const want = "LABEL  SCORES\n1      [0.5,2]\n"
	var notes strings.Builder
	if err := q.predictAll(t.Context(), p, &predictionWriter{out: &out, notes: &notes}); err != nil || out.String() != want {
		t.Errorf("%v\n%s\nwant\n%s", err, &out, want)
	}
	if notes.String() != "served by version 7 of iris\n" {
		t.Errorf("standard error has %q", &notes)
	}
	if _, err := newPredictor(t.Context(), client, "iris@9"); err == nil || err.Error() != "iris has no version 9" {
		t.Errorf("an unknown version: %v", err)
	}
	if _, err := newPredictor(t.Context(), client, "iris"); err == nil || !strings.Contains(err.Error(), "deployment iris not found") {
		t.Errorf("a model without a deployment: %v", err)
	}
}

func TestPredictReportsUnseenCategories(t *testing.T) {
	const withUnseen = `{"model_name":"m","model_version":"1","parameters":{"unknown_share":0.5,"unknown_categories":"store, city"},"outputs":[{"name":"prediction","data":[1,2]}]}`
	known := `{"model_name":"m","model_version":"1","outputs":[{"name":"prediction","data":[1,2,3,4,5,6]}]}`
	var out strings.Builder
	all := &predictionWriter{out: io.Discard, notes: &out}
	for _, content := range []string{known, withUnseen, edit.First(withUnseen, "store, city", "city")} {
		a, err := parsePredictions(200, []byte(content))
		if err != nil {
			t.Fatal(err)
		}
		if err := all.add(a); err != nil {
			t.Fatal(err)
		}
	}
	if err := all.flush(); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(out.String(), "20 % of the categorical values were not seen in training and carry no information; affected columns: city, store\n") {
		t.Errorf("got\n%s", out.String())
	}
}

func TestPredictRefusesAnImageAsATable(t *testing.T) {
	if _, err := predictFile(t, "a.JPG", "\xff\xd8\xff\x00"); err == nil || !strings.Contains(err.Error(), "pass the image as an argument") {
		t.Errorf("got %q", err)
	}
	if _, err := readRecordFile("RIFF\x00\x01"); err == nil || strings.Contains(err.Error(), "RIFF") {
		t.Errorf("got %q", err)
	}
}

func TestPredictFileKeepsRawText(t *testing.T) {
	p, out := newAdder(t), new(strings.Builder)
	p.inputs[1].Parameters.Kind = model.KindRawText
	source := recordSource{file: "-", stdin: strings.NewReader("a,b,c\n0,0,\"1,234.50\"\n"), out: out, progress: transfer.ReadProgress{Out: out}}
	if err := source.predictAll(t.Context(), p, &predictionWriter{out: out, notes: io.Discard}); err != nil || !strings.HasPrefix(out.String(), "PREDICTION\n8\n") {
		t.Errorf("got %q, %v; want the length of the text as it is written, and no warning", out, err)
	}
}

func TestPredictRefusesJSONAsAnArgument(t *testing.T) {
	for _, value := range []string{`{"a":1,"b":2,"c":"x"}`, ` [{"a":1,"b":2,"c":"x"}]`} {
		source := recordSource{values: []string{value}, out: io.Discard, progress: transfer.ReadProgress{Out: io.Discard}}
		if err := source.predictAll(t.Context(), newAdder(t), &predictionWriter{out: io.Discard, notes: io.Discard}); err == nil || !strings.Contains(err.Error(), "got JSON") {
			t.Errorf("%s: got %v", value, err)
		}
	}
}

func TestPredictFileTrimsStringsOnlyForANativeModel(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.jsonl")
	if err := os.WriteFile(path, []byte(`{"a": 100, "b": 20, "c": " x  "}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for isImported, want := range map[bool]string{false: "121", true: "124"} {
		var out strings.Builder
		p, source := newAdder(t), recordSource{file: path, out: &out, progress: transfer.ReadProgress{Out: io.Discard}}
		if err := json.Unmarshal(fmt.Appendf(nil, `{"verbatim": %t}`, isImported), &p.inputs[1].Parameters); err != nil {
			t.Fatal(err)
		}
		if err := source.predictAll(t.Context(), p, &predictionWriter{out: &out, notes: io.Discard}); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("imported %t: got %q, %v, want %s", isImported, &out, err, want)
		}
	}
}

func TestInvalidRecordLeavesTheBatchUnchanged(t *testing.T) {
	p := newAdder(t)
	slices.Reverse(p.inputs) // A whole input and a part of another precede the invalid field.
	got, want := p.newBatch(), p.newBatch()
	for _, b := range []*batch{got, want} {
		if _, err := b.add([]string{"x", "1", "2"}); err != nil {
			t.Fatal(err)
		}
	}
	if field, err := got.add([]string{"y", "3", "T"}); field != 2 || err == nil {
		t.Errorf("got field %d and %v, want an error in field 2", field, err)
	}
	if !slices.EqualFunc(got.data, want.data, bytes.Equal) || got.bytes != want.bytes || got.records != 1 {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestInvalidNumberHasOneErrorWithARemedy(t *testing.T) {
	for value, want := range map[string]string{"T": "'missing_values'", "1,5": "use a decimal point"} {
		_, err := predictFile(t, "a.jsonl", `{"a": 1, "b": 2, "c": "x"}`+"\n"+`{"a": 1, "b": "`+value+`", "c": "x"}`)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want one line with %q", value, err, want)
		}
	}
}

func TestPredictStatesTheOrderOfTheInputs(t *testing.T) {
	source := recordSource{values: []string{"1,pro,2"}, out: io.Discard, progress: transfer.ReadProgress{Out: io.Discard}}
	err := source.predictAll(t.Context(), newAdder(t), &predictionWriter{out: io.Discard, notes: io.Discard})
	if err == nil || !strings.Contains(err.Error(), "in the order a,b,c") {
		t.Errorf("got %v", err)
	}
}
