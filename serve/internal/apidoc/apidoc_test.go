package apidoc

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model"
)

func TestNamesFromDataStayText(t *testing.T) {
	const markup = `<script>alert('x')</script>`
	e := Endpoint{Name: markup, Catalog: markup, Signature: &model.Signature{
		Inputs:  []model.Port{{Name: markup, Datatype: model.DatatypeText, Kind: model.KindCategory}},
		Outputs: []model.Port{{Name: model.LabelOutput, Datatype: model.DatatypeText}, {Name: markup, Datatype: model.DatatypeFloat}},
		Classes: []string{markup, "b"},
	}}
	page, err := e.Page()
	if err != nil || strings.Contains(strings.ToLower(string(page)), "<script") || !strings.Contains(string(page), "&lt;script&gt;") {
		t.Errorf("got %s, %v", page, err)
	}
	if want := `alert(&#39;\&#39;&#39;x&#39;\&#39;&#39;)`; !strings.Contains(string(page), want) {
		t.Errorf("the example is not quoted for a shell: %s", page)
	}
	var visit func(value any)
	visit = func(value any) {
		members, _ := value.(object)
		for name, member := range members {
			if text, _ := member.(string); name == "description" && strings.Contains(text, "alert") {
				t.Errorf("a description, which is Markdown, has a name from the data: %s", text)
			}
			visit(member)
		}
	}
	visit(e.OpenAPI())
}

func TestSchemasOfInputs(t *testing.T) {
	e := Endpoint{Signature: &model.Signature{Inputs: []model.Port{
		{Name: "optional", Datatype: "FP32", Kind: model.KindNumber, Optional: true},
		{Name: "buckets", Datatype: "BYTES", Kind: model.KindNumber},
		{Name: "flag", Datatype: "BOOL", Kind: model.KindNumber},
		{Name: "image", Datatype: "UINT8", Shape: []int64{-1, 200}},
	}}}
	want := []string{
		`{"examples":[10],"type":["number","null"]}`, `{"examples":[10],"type":["number","null"]}`, `{"examples":[false],"type":"boolean"}`,
		`{"items":{"items":{"type":"integer"},"maxItems":200,"minItems":200,"type":"array"},"type":"array"}`,
	}
	for i, f := range e.inputs() {
		if got, err := json.Marshal(f.schema()); err != nil || string(got) != want[i] {
			t.Errorf("%s: got %s, %v, want %s", f.Name, got, err, want[i])
		}
	}
}
