package protocol

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

func rawModel(t *testing.T, columns ...model.RawColumn) *Model {
	t.Helper()
	b := &model.Bundle{
		Spec: model.Spec{Program: &model.Program{Class: "net:Net", Layout: &model.Layout{Tensors: []model.TensorShape{{Name: "w"}}}}},
		Schema: model.Schema{
			Edition: edition.Newest, Label: "y", Classes: []string{"a", "b"},
			Raw: columns,
		},
	}
	network, err := model.New(b.Spec, b.Schema)
	if err != nil {
		t.Fatal(err)
	}
	predictor, _ := model.NewPredictor(b, network) // It fails only for invalid categories.
	signature, _ := b.Schema.Signature()
	return New(signature, predictor)
}

func TestNestedValuesAreJSONText(t *testing.T) {
	m := rawModel(t, model.RawColumn{Name: "chat", Kind: model.KindJSON})
	v1 := func(body string) *Request {
		r := inferRequest(body)
		r.Path = PathPredictV1
		return r
	}
	v2 := func(data string) *Request {
		return inferRequest(`{"inputs": [{"name": "chat", "shape": [3], "datatype": "BYTES", "data": ` + data + `}]}`)
	}
	const values = `[[{"a": NaN}], null, "12"]`
	for _, r := range []*Request{
		v1(`{"instances": [{"chat": [{"a": NaN}] }, {"chat": null}, {"chat": "12"}]}`),
		v1(`{"instances": ` + values + `}`),
		v1(`{"inputs": {"chat": ` + values + `}}`),
		v2(`["[{\"a\": NaN}]", null, "\"12\""]`),
	} {
		var q Query
		if err := m.Decode(r, 1<<20, &q); err != nil || !slices.Equal(q.Records.Columns[0], []string{`[{"a": NaN}]`, "", `"12"`}) {
			t.Errorf("%s: got %q, error %v", r.Body, q.Records.Columns, err)
		}
	}
	if err := m.Decode(v2(values), 1<<20, new(Query)); err == nil || !strings.Contains(err.Error(), "as a string of JSON") {
		t.Errorf("a list in a tensor: %v", err)
	}
	if err := m.Decode(v1(`{"instances": [{"chat": [1,]}]}`), 1<<20, new(Query)); err == nil {
		t.Error("invalid JSON was accepted")
	}
}

func TestFilesAreBase64InJSONAndTextIsNot(t *testing.T) {
	m := rawModel(t, model.RawColumn{Name: "note", Kind: model.KindRawText}, model.RawColumn{Name: "image", Kind: model.KindFile})
	v2 := func(image string) *Request {
		return inferRequest(`{"inputs": [{"name": "note", "shape": [1], "datatype": "BYTES", "data": [" AP8="]},
			{"name": "image", "shape": [1], "datatype": "BYTES", ` + image + `}]}`)
	}
	binary, v1 := v2(`"parameters": {"binary_data_size": 6}`), inferRequest(`{"instances": [{"note": " AP8=", "image": {"b64": "AP8="}}]}`)
	binary.Header.JSONBytes, binary.Body, v1.Path = len(binary.Body), append(binary.Body, "\x02\x00\x00\x00\x00\xff"...), PathPredictV1
	for _, r := range []*Request{v2(`"data": ["AP8="]`), v2(`"parameters": {"content_type": "base64"}, "data": ["AP8="]`), binary, v1} {
		var q Query
		if err := m.Decode(r, 1<<20, &q); err != nil || !slices.Equal(slices.Concat(q.Records.Columns...), []string{" AP8=", "\x00\xff"}) {
			t.Errorf("%q: got %q, error %v", r.Body, q.Records.Columns, err)
		}
	}
	if err := m.Decode(v2(`"data": ["cat.jpg"]`), 1<<20, new(Query)); err == nil || !strings.Contains(err.Error(), "send the content of the file as base64") {
		t.Errorf("a file name in place of its content: %v", err)
	}
}
