package protocol

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/test/allocs"
)

// FuzzDecode checks that a request either gets a client error or decodes to records that round-trip through every
// encoding. Allocations must be proportional to the request's size, whatever lengths it declares.
func FuzzDecode(f *testing.F) {
	m := houseModel(f, "city", "hour(seen)", "each(tags)")
	transports := []string{PathInfer, PathPredictV1, "ModelInfer", PathPredict}
	random := rand.New(rand.NewPCG(7, 7))
	for _, format := range requestFormats {
		r := randomTable(m, random).write(f, m, random, format, true)
		for i, path := range transports {
			if path == r.Path {
				f.Add(i, r.Header.JSONBytes, r.Body)
			}
		}
	}
	f.Add(0, -1, []byte(`{"inputs":[{"name":"features","datatype":"FP32","shape":[1000000000,2],"data":[1]}]}`))
	f.Add(0, -1, []byte(`{"inputs":[{"name":"rooms","datatype":"FP32","shape":[0,1000000000],"data":[]}]}`))
	f.Add(0, 2, []byte(`{}`+strings.Repeat("\xff", 20)))
	f.Add(0, -1, []byte(`{"inputs":[{"name":"`+strings.Repeat("é", maxErrorBytes)+`"}]}`))
	f.Add(1, -1, []byte(`{"instances":`+strings.Repeat("[", 2*maxDepth)))
	f.Fuzz(func(t *testing.T, transport, jsonBytes int, body []byte) {
		r := inferRequest(string(body))
		r.Path, r.Header.JSONBytes = transports[uint(transport)%uint(len(transports))], max(jsonBytes, -1)
		if r.Path == "ModelInfer" {
			r.Protocol = GRPC
		}
		q := new(Query)
		var err error
		allocs.Limit(t, len(body), 400, func() { err = m.Decode(r, 1<<20, q) })
		Key(r, "city")
		if err != nil {
			checkClientError(t, err)
			return
		}
		table := tableOf(q)
		want := fmt.Sprintf("%q", q)
		for _, format := range requestFormats {
			if q.Records.Count == 0 || (!utf8.ValidString(q.String()) && format != "binary" && format != "gRPC, raw") {
				continue // JSON cannot represent invalid UTF-8, and an empty list of rows names no inputs.
			}
			reused := new(Query)
			random := rand.New(rand.NewPCG(1, 1))
			if err := m.Decode(table.write(t, m, random, format, true), 1<<24, reused); err != nil || fmt.Sprintf("%q", reused) != want {
				t.Errorf("%s: got %q, want %s, error %v", format, reused, want, err)
			}
		}
	})
}

// tableOf converts a decoded query back to a table.
func tableOf(q *Query) *table {
	inputs, n := q.model.signature.Inputs, q.model.signature.Numbers
	t := &table{records: q.Records.Count, numbers: make(map[string][]float32), strings: make(map[string][]string)}
	for i, p := range inputs {
		if i >= n {
			t.strings[p.Name] = q.Records.Columns[i-n]
			continue
		}
		for record := range t.records {
			t.numbers[p.Name] = append(t.numbers[p.Name], q.Records.Features[record*n+i])
		}
	}
	return t
}

// checkClientError checks that err is a 400 error of bounded length.
func checkClientError(t *testing.T, err error) {
	t.Helper()
	var statusErr *StatusError
	if !errors.As(err, &statusErr) || statusErr.Code != http.StatusBadRequest {
		t.Fatalf("got %v, want a 400 error", err)
	}
	if statusErr.Message == "" || len(statusErr.Message) > maxErrorBytes {
		t.Errorf("empty or oversized error (%d bytes): %.200s", len(statusErr.Message), statusErr.Message)
	}
}
