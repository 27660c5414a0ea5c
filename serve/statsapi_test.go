package serve_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/serve"
)

func TestStatisticsCountRequests(t *testing.T) {
	r := start(t, serve.Config{})
	r.deploy(7)
	for _, body := range []string{oneRecord, oneRecord, `{}`} {
		if _, _, err := r.infer(strings.NewReader(body)); err != nil {
			t.Fatal(err)
		}
	}
	type count struct{ Count, NS uint64 }
	var overHTTP struct {
		Models []struct {
			Name, Version string
			Last          uint64           `json:"last_inference"`
			Records       uint64           `json:"inference_count"`
			Stats         map[string]count `json:"inference_stats"`
		} `json:"model_stats"`
	}
	for _, path := range []string{"/v2/models/stats", "/v2/models/shapes/stats", "/v2/models/shapes/versions/7/stats"} {
		response, err := r.client.Get("http://" + r.address + path)
		if err != nil {
			t.Fatal(err)
		}
		err = json.NewDecoder(response.Body).Decode(&overHTTP)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusOK || len(overHTTP.Models) != 1 {
			t.Fatalf("%s: %d %v %+v", path, response.StatusCode, err, overHTTP)
		}
		got := overHTTP.Models[0]
		if got.Name != "shapes" || got.Version != "7" || got.Last == 0 || got.Records != 2 ||
			got.Stats["success"].Count != 2 || got.Stats["success"].NS == 0 || got.Stats["fail"].Count != 1 {
			t.Errorf("%s: %+v", path, got)
		}
	}
	overGRPC, err := r.dial().ModelStatistics(t.Context(), &inferencev2.ModelStatisticsRequest{Name: "shapes"})
	if err != nil || len(overGRPC.GetModelStats()) != 1 {
		t.Fatalf("%v, %v", overGRPC, err)
	}
	if got := overGRPC.ModelStats[0]; got.InferenceCount != 2 || got.InferenceStats.GetSuccess().GetCount() != 2 ||
		got.InferenceStats.GetSuccess().GetNs() != overHTTP.Models[0].Stats["success"].NS {
		t.Errorf("over gRPC: %v, over HTTP: %+v", got, overHTTP)
	}
}

// After a swap, clients can still request the previous version explicitly. Others get the new one.
func TestPreviousVersionIsServedOnRequest(t *testing.T) {
	r := start(t, serve.Config{})
	client := r.dial()
	r.deploy(1)
	r.deploy(2)
	for version, want := range map[string]string{"": "2", "1": "1", "2": "2"} {
		request := inferRequest()
		request.ModelVersion = version
		response, err := client.ModelInfer(t.Context(), request)
		if err != nil || response.ModelVersion != want || string(response.Outputs[0].Contents.BytesContents[0]) != "v"+want {
			t.Errorf("request for version %q: %v, %v", version, response, err)
		}
	}
	index, err := client.RepositoryIndex(t.Context(), &inferencev2.RepositoryIndexRequest{})
	if err != nil || len(index.Models) != 2 || index.Models[0].Version != "2" || index.Models[1].State != "READY" {
		t.Errorf("index: %v, %v", index, err)
	}
	config, err := client.ModelConfig(t.Context(), &inferencev2.ModelConfigRequest{Name: "shapes", Version: "1"})
	if err != nil || config.Config.GetInput()[0].DataType != inferencev2.DataType_TYPE_FP32 || config.Config.Output[0].DataType != inferencev2.DataType_TYPE_STRING {
		t.Errorf("config: %v, %v", config, err)
	}
	r.deploy(3)
	request := inferRequest()
	request.ModelVersion = "1"
	if response, err := client.ModelInfer(t.Context(), request); err == nil {
		t.Errorf("version 1 is still served after two swaps: %v", response)
	}
}
