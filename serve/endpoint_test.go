package serve

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
)

// checkAgainstDocument validates a request and its response against a version's OpenAPI document.
func checkAgainstDocument(t *testing.T, document, request, response string) {
	t.Helper()
	parse := func(text string) any {
		t.Helper()
		value, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return value
	}
	compiler := jsonschema.NewCompiler()
	if err := compiler.AddResource("openapi.json", parse(document)); err != nil {
		t.Fatal(err)
	}
	for place, text := range map[string]string{"requestBody": request, "responses/200": response} {
		schema, err := compiler.Compile("openapi.json#/paths/~1predict/post/" + place + "/content/application~1json/schema")
		if err != nil {
			t.Fatal(err)
		}
		if err := schema.Validate(parse(text)); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func (p *pushed) request(method, path, body string) string {
	p.t.Helper()
	a := p.Answer(p.t.Context(), &protocol.Request{
		Deployment: "churn", Version: p.version, Method: method, Path: path, Body: []byte(body), Header: protocol.Header{JSONBytes: -1},
	})
	if a.Code != http.StatusOK {
		p.t.Fatalf("%s %s: got %d %s", path, body, a.Code, a.Body)
	}
	return string(a.Body)
}

func TestImportedModelsServeTheExampleOfTheirDocument(t *testing.T) {
	for _, p := range []*pushed{pushStump(t), push(t, "../model/onnx/testdata/scikit-logistic.onnx", imported.Names{}, "")} {
		document := p.request(http.MethodGet, protocol.PathOpenAPI, "")
		var parsed struct {
			Paths map[string]struct {
				Post struct {
					RequestBody struct {
						Content map[string]struct{ Example json.RawMessage }
					}
				}
			}
		}
		if err := json.Unmarshal([]byte(document), &parsed); err != nil {
			t.Fatal(err)
		}
		example := string(parsed.Paths["/predict"].Post.RequestBody.Content["application/json"].Example)
		for _, body := range []string{example, "[" + example + "," + example + "]"} {
			checkAgainstDocument(t, document, body, p.request(http.MethodPost, protocol.PathPredict, body))
		}
	}
}

func TestPlainExplanation(t *testing.T) {
	p := pushStump(t)
	const body = `{"records": [{"age": 30, "plan": "pro"}, {"age": 70, "plan": "new"}], "parameters": {"explain": true}}`
	response := p.request(http.MethodPost, protocol.PathPredict, body)
	expectParts(t, response, `"explanation":[{"class":"yes","bias":0,"contributions":{"plan":0,"age":-1}}]`, `"age":3}`)
	checkAgainstDocument(t, p.request(http.MethodGet, protocol.PathOpenAPI, ""), body, response)
}

func TestPlainItemsEqualThoseOfV1(t *testing.T) {
	for _, c := range []struct {
		spec model.Spec
		v1   string
	}{
		{model.Spec{Factors: 8}, `{"instances":[{"item":"1"},{"item":"2"},{"item":"3"}],"context":{"user":"7"},"parameters":{"top":2}}`},
		{model.Spec{Factors: 8, Catalog: &model.CatalogSpec{By: "item"}}, `{"instances":[{"user":"7"},{"user":"new"}],"parameters":{"top":3}}`},
	} {
		s, body := newShop(t, c.spec, "item", "user"), edit.First(c.v1, "instances", "records")
		want := parseRanked(t, outcome(newRequestJob(t, s, protocol.PathPredictV1, c.v1)))
		j := newRequestJob(t, s, protocol.PathPredict, body)
		response := outcome(j)
		var got struct {
			Items   []ranked
			Unknown []string `json:"unknown_categories"`
		}
		if err := json.Unmarshal([]byte(response), &got); err != nil || len(want) == 0 || !slices.Equal(got.Items, want) {
			t.Errorf("got %s, want %v", response, want)
		}
		if c.spec.Catalog != nil && fmt.Sprint(got.Unknown) != "[user]" {
			t.Errorf("got %s, want an unknown user", response)
		}
		j.request.Path = protocol.PathOpenAPI
		a, err := document(s, j.request)
		if err != nil {
			t.Fatal(err)
		}
		checkAgainstDocument(t, string(a.Body), body, response)
	}
}
