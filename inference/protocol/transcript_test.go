package protocol

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

var rewrite = flag.Bool("rewrite", false, "update the expected responses in testdata")

// TestTranscripts handles the requests in testdata and compares the responses byte for byte. Each exchange has the form
//
//	# description
//	HTTP|GRPC MODEL PATH [bytes of JSON before binary tensors]
//	the body on one line, with non-printable bytes as \xNN
//	----
//	CODE [bytes of JSON before binary tensors]
//	the response body in the same form
//
// clients.txt has requests from unmodified clients.
func TestTranscripts(t *testing.T) {
	models := map[string]*Model{
		"price": newModel(t, model.Schema{
			Edition: edition.Newest, Features: []model.Feature{{Name: "rooms", Scale: 1}, {Name: "area", Scale: 0.1}}, Label: "price", Target: &model.Feature{Scale: 1},
		}),
		"loan": newModel(t, model.Schema{
			Edition: edition.Newest, Features: []model.Feature{{Name: "age", Scale: 0.01}, {Name: "income", Scale: 1e-5, Missing: new(float32)}},
			Categories: []string{"city", "hour(when)"}, Label: "approved", Classes: []string{"no", "yes"},
		}),
		"echo": New(&model.Signature{Inputs: echoPorts, Outputs: echoPorts}, nil),
	}
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		for exchange := range strings.SplitSeq(strings.TrimSpace(string(content)), "\n\n") {
			input, _, _ := strings.Cut(exchange, "\n----")
			fmt.Fprintf(&got, "%s\n----\n%s\n\n", input, roundTrip(t, models, input))
		}
		text := strings.TrimSuffix(got.String(), "\n")
		if *rewrite {
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		} else if text != string(content) {
			t.Errorf("responses differ from %s; run with -rewrite and see git diff\n%s", file, text)
		}
	}
}

// echoPorts are the inputs and outputs of an imported model that echoes its request.
var echoPorts = []model.Port{
	{Name: "x", Datatype: "FP32", Shape: []int64{3}}, {Name: "t", Datatype: "BYTES"}, {Name: "i", Datatype: "INT64"}, {Name: "b", Datatype: "BOOL"},
}

// roundTrip handles a request in transcript form and returns the response in that form.
func roundTrip(t *testing.T, models map[string]*Model, input string) string {
	t.Helper()
	lines := strings.Split(input, "\n")
	for strings.HasPrefix(lines[0], "#") {
		lines = lines[1:]
	}
	head := strings.Split(lines[0], " ")
	m := models[head[1]]
	r := &Request{Deployment: head[1], Version: &weirv1.ServedVersion{Version: 1, Digest: "d1"}, Path: head[2], Header: Header{JSONBytes: -1}}
	if head[0] == "GRPC" {
		r.Protocol = GRPC
	}
	var err error
	if len(head) > 3 {
		if r.Header.JSONBytes, err = strconv.Atoi(head[3]); err != nil {
			t.Fatal(err)
		}
	}
	if len(lines) > 1 {
		body, err := strconv.Unquote(`"` + strings.ReplaceAll(lines[1], `"`, `\"`) + `"`)
		if err != nil {
			t.Fatalf("body %s: %v", lines[1], err)
		}
		r.Body = []byte(body)
	}
	a := respond(t, m, r)
	code := strconv.Itoa(a.Code)
	if a.Header.JSONBytes >= 0 {
		code += " " + strconv.Itoa(a.Header.JSONBytes)
	}
	return code + "\n" + escape(a.Body)
}

// respond decodes, predicts and encodes, as a serving process does.
func respond(t *testing.T, m *Model, r *Request) *Answer {
	t.Helper()
	if a := m.Describe(r, []string{"1"}); a != nil {
		return a
	}
	q, result := new(Query), &Result{}
	err := m.Decode(r, 1<<20, q)
	if err == nil && m.predictor != nil {
		result.Values = make([]float32, q.Records.Count*m.predictor.Model.NumOutputs())
		err = q.WrapError(m.predictor.Predict(t.Context(), q.Records, result.Values, nil))
	}
	result.Tensors = q.Tensors
	var a *Answer
	if err == nil {
		a, err = m.Encode(r, q, result)
	}
	if statusErr, ok := errors.AsType[*StatusError](err); ok {
		return statusErr.Response()
	}
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// escape encodes bytes other than printable ASCII as \xNN.
func escape(content []byte) string {
	var text strings.Builder
	for _, b := range content {
		switch {
		case b == '\\':
			text.WriteString(`\\`)
		case b < ' ' || b > '~':
			fmt.Fprintf(&text, `\x%02x`, b)
		default:
			text.WriteByte(b)
		}
	}
	return text.String()
}
