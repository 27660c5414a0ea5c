package serve_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/serve"
)

// Different spellings of a value map to one embedding row. Responses report unknown values, except for models of the
// first edition.
func TestResponsesReportUnknownValues(t *testing.T) {
	registry := prometheus.NewRegistry()
	r := start(t, serve.Config{Registry: registry})
	b := newTableBundle(t, []string{"store", "member"}, []string{"7", "1"}, []float32{2, -1})
	const request = `{"inputs":[{"name":"features","datatype":"FP32","shape":[4,1],"data":[0,0,0,0]},
		{"name":"store","datatype":"BYTES","shape":[4],"data":["7","7.0","07","7"]},{"name":"member","datatype":"BYTES","shape":[4],"data":["True","1","true","no"]}]}`
	for version, e := range []edition.Edition{edition.First, edition.Newest} {
		b.Schema.Edition = e
		r.deployBundle(uint64(version+1), b)
		response, err := r.client.Post("http://"+r.address+"/v2/models/shapes/infer", "", strings.NewReader(request))
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusOK {
			t.Fatalf("%s, %v", content, err)
		}
		const reported = `"parameters":{"unknown_categories":"store, member","unknown_share":0.25}`
		if strings.Contains(string(content), reported) != (e == edition.Newest) || (e == edition.First && strings.Contains(string(content), "parameters")) {
			t.Errorf("edition %d: %s", e, content)
		}
	}
	response, err := r.dial().ModelInfer(t.Context(), &inferencev2.ModelInferRequest{ModelName: "shapes", Inputs: []*inferencev2.ModelInferRequest_InferInputTensor{
		{Name: "features", Datatype: "FP32", Shape: []int64{1, 1}, Contents: &inferencev2.InferTensorContents{Fp32Contents: []float32{0}}},
		{Name: "store", Datatype: "BYTES", Shape: []int64{1}, Contents: &inferencev2.InferTensorContents{BytesContents: [][]byte{[]byte("8")}}},
		{Name: "member", Datatype: "BYTES", Shape: []int64{1}, Contents: &inferencev2.InferTensorContents{BytesContents: [][]byte{[]byte("TRUE")}}},
	}})
	if err != nil || response.GetParameters()["unknown_share"].GetDoubleParam() != 0.5 || response.GetParameters()["unknown_categories"].GetStringParam() != "store" {
		t.Errorf("by gRPC: %v, %v", response.GetParameters(), err)
	}
	if err := r.stop(); err != nil {
		t.Error(err)
	}
	// The first edition treats True and 7.0 as unknown values.
	const want = `
# HELP weir_inference_unknown_values_total Categorical input values that the model did not see in training.
# TYPE weir_inference_unknown_values_total counter
weir_inference_unknown_values_total{model="shapes",version="1"} 5
weir_inference_unknown_values_total{model="shapes",version="2"} 3
`
	if err := testutil.GatherAndCompare(registry, strings.NewReader(want), "weir_inference_unknown_values_total"); err != nil {
		t.Error(err)
	}
}
