package serve_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/weir-ml/weir/serve"
)

// Unknown model names must not create new series, or a client could exhaust the monitoring system's memory.
func TestRequestsAreCountedByModelVersionAndCode(t *testing.T) {
	registry := prometheus.NewRegistry()
	r := start(t, serve.Config{Registry: registry})
	send := func(model, body string, want int) {
		t.Helper()
		response, err := r.client.Post("http://"+r.address+"/v2/models/"+model+"/infer", "", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("status %d, want %d", response.StatusCode, want)
		}
	}
	send("shapes", oneRecord, http.StatusServiceUnavailable)
	r.deploy(1)
	send("shapes", oneRecord, http.StatusOK)
	send("shapes", "{", http.StatusBadRequest)
	r.deploy(2)
	send("shapes", oneRecord, http.StatusOK)
	send("shapes", oneRecord, http.StatusOK)
	for _, model := range []string{"a", "b", "c"} {
		send(model, oneRecord, http.StatusNotFound)
	}
	if _, err := r.dial().ModelInfer(t.Context(), inferRequest()); err != nil {
		t.Error(err)
	}
	if err := r.stop(); err != nil { // Stopping waits until all requests are counted.
		t.Error(err)
	}
	want := `
# HELP weir_inference_requests_total Prediction requests, by the HTTP status that corresponds to the response.
# TYPE weir_inference_requests_total counter
weir_inference_requests_total{code="200",model="shapes",version="1"} 1
weir_inference_requests_total{code="200",model="shapes",version="2"} 3
weir_inference_requests_total{code="400",model="shapes",version="1"} 1
weir_inference_requests_total{code="404",model="",version=""} 3
weir_inference_requests_total{code="503",model="",version=""} 1
`
	if err := testutil.GatherAndCompare(registry, strings.NewReader(want), "weir_inference_requests_total"); err != nil {
		t.Error(err)
	}
}
