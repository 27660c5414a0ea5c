package serve_test

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/route"
)

// The data loader can read the request log like any other table.
func TestRequestLogIsReadableAsTable(t *testing.T) {
	r := start(t, serve.Config{})
	b := newTableBundle(t, []string{"origin", "hour(date)"}, []string{"ORD", "2001-01-14 21:55"}, []float32{2, -1})
	if status := r.deployBundle(3, b); status.GetError() != "" {
		t.Fatal(status)
	}
	client := mux.NewClient(mux.ClientConfig{Address: r.address})
	defer client.Close()
	version := &weirv1.ServedVersion{Version: 3, Prefix: "models/shapes/3"}
	for i, keep := range []bool{true, false, true} {
		body := []string{
			`{"instances":[{"delay":1.5,"origin":"ORD","date":"2001-01-14 21:55"},{"delay":-2,"origin":"Łódź, PL","date":"2001-01-14 05:00"}]}`,
			`{"instances":[{"delay":99,"origin":"JFK","date":""}]}`, `{"instances":[{"delay":3,"origin":"","date":""}]}`,
		}[i]
		response, err := client.Answer(t.Context(), &protocol.Request{
			Deployment: "flights", Version: version, Method: "POST", Path: ":predict", Body: []byte(body), Keep: keep, Prediction: "token", RequestID: "r" + strconv.Itoa(i),
			Header: protocol.Header{JSONBytes: -1},
		})
		if err != nil || response.Code != 200 {
			t.Fatalf("%v, %+v", err, response)
		}
	}
	if err := r.stop(); err != nil { // Stopping flushes the log.
		t.Fatal(err)
	}
	objects, err := r.store.List(t.Context(), route.RequestLogDir("flights")+"/")
	if err != nil || len(objects) != 1 || !strings.HasSuffix(objects[0].Key, ".parquet") {
		t.Fatalf("files: %v, %v", objects, err)
	}
	content, err := r.store.Get(t.Context(), objects[0].Key, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	open := func(context.Context, string) (dataloader.Input, error) { return file{bytes.NewReader(content)}, nil }
	source, err := dataloader.NewSource([]dataloader.File{{Path: "requests.parquet"}}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	names, err := source.Names(t.Context(), open)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(names, " "), "delay origin date weir_time weir_version weir_answer weir_prediction weir_probability_punctual weir_probability_late weir_id weir_record weir_request_id"; got != want {
		t.Errorf("columns %s, want %s", got, want)
	}
	var got []string
	err = source.Read(t.Context(), open, []string{"delay", "origin", "date", "weir_version", "weir_answer", "weir_prediction", "weir_request_id"}, func(fields []string, _ *dataloader.Place) error {
		got = append(got, strings.Join(fields, ";"))
		return nil
	})
	want := []string{"1.5;ORD;2001-01-14 21:55;3;token;late;r0", "-2;Łódź, PL;2001-01-14 05:00;3;token;punctual;r0", "3;;;3;token;late;r2"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("records %q, %v, want %q", got, err, want)
	}
}

// file is an in-memory dataloader.Input.
type file struct{ *bytes.Reader }

func (file) Close() error { return nil }
