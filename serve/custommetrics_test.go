package serve_test

import (
	"io"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve"
)

// Custom metrics start counting when they are configured, and are reset when the configuration changes.
func TestMetricsAndSlicesOfADeployment(t *testing.T) {
	registry := prometheus.NewRegistry()
	r := start(t, serve.Config{Registry: registry})
	version := r.write(1)
	hold := func(measures *weirv1.Measures) {
		r.setModels(&weirv1.HeldModels{OnlyChanges: true, Models: []*weirv1.HeldModel{{Deployment: "a", Versions: []*weirv1.ServedVersion{version}, Measures: measures}}}, 1)
	}
	reported := func(want string) {
		t.Helper()
		response, err := r.client.Get("http://" + r.address + "/v2/models/a/stats")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if content, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(content), want) {
			t.Errorf("got %s, want %s (%v)", content, want, err)
		}
	}
	send := func(width string) {
		t.Helper()
		response, err := r.client.Post("http://"+r.address+"/v1/models/a:predict", "", strings.NewReader(`{"instances":[{"width":`+width+`,"height":2}]}`))
		if err != nil || response.StatusCode != 200 {
			t.Fatal(response, err)
		}
		response.Body.Close()
	}
	hold(nil)
	send("1")
	hold(&weirv1.Measures{Metrics: map[string]string{"wide": "width > height"}, Slices: []string{"width"}})
	send("1")
	send("3")
	send("3")
	reported(`"metrics":{"wide":{"count":3,"sum":2,"mean":0.6666666666666666}}`)
	reported(`"slices":{"width":{"1":{"records":1,`)
	reported(`"3":{"records":2,`)
	series := func(want string) {
		t.Helper()
		if want != "" {
			want = "# HELP weir_inference_metric Values of a deployment's custom metric formulas. Divide _sum by _count for the mean.\n# TYPE weir_inference_metric summary\n" + want
		}
		if err := testutil.GatherAndCompare(registry, strings.NewReader(want), "weir_inference_metric"); err != nil {
			t.Error(err)
		}
	}
	series("weir_inference_metric_sum{metric=\"wide\",model=\"a\",version=\"1\"} 2\nweir_inference_metric_count{metric=\"wide\",model=\"a\",version=\"1\"} 3\n")
	hold(&weirv1.Measures{Metrics: map[string]string{"height": "height"}})
	send("3")
	reported(`"metrics":{"height":{"count":1,"sum":2,"mean":2}}`)
	series("weir_inference_metric_sum{metric=\"height\",model=\"a\",version=\"1\"} 2\nweir_inference_metric_count{metric=\"height\",model=\"a\",version=\"1\"} 1\n")
	hold(nil)
	send("3")
	series("")
}
