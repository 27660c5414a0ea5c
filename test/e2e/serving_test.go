package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
)

// TestDeployedModelServesPredictions runs examples/digits, calls the model over HTTP, kills the replica, and waits for
// its replacement.
func TestDeployedModelServesPredictions(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	step := c.mustSucceed(t, filepath.Join("..", "..", "examples", "digits", "digits.yaml")).step(t, "deploy")
	var endpoint string
	step.output(t, "endpoint", &endpoint)

	if code, body, err := infer(endpoint, "digits", 64); err != nil || code != http.StatusOK || !strings.Contains(body, `"model_version"`) {
		t.Errorf("infer with 64 pixels = %d, %v, want 200 and the model's version:\n%s", code, err, body)
	}
	if code, body, err := infer(endpoint, "digits", 63); err != nil || code != http.StatusBadRequest || !strings.Contains(body, `"error"`) {
		t.Errorf("infer with 63 pixels = %d, %v, want 400 and an error:\n%s", code, err, body)
	}

	c.checkPlainEndpoint(t, "digits")

	c.kill(t, "serve")
	c.awaitPrediction(t, "digits")
}

// checkPlainEndpoint sends the example of a classifier's OpenAPI document to its endpoint, both through the HTTP API.
func (c *cluster) checkPlainEndpoint(t *testing.T, name string) {
	t.Helper()
	var document struct {
		Paths map[string]struct {
			Post struct {
				RequestBody struct {
					Content map[string]struct{ Example json.RawMessage }
				}
			}
		}
	}
	r := c.weir(t, "api", "/endpoints/"+name+"/openapi.json")
	if err := json.Unmarshal([]byte(r.stdout), &document); err != nil {
		t.Fatalf("%v: %+v", err, r)
	}
	example := document.Paths["/predict"].Post.RequestBody.Content["application/json"].Example
	var response struct {
		RequestID string `json:"request_id"`
		Results   []struct {
			Label         string
			Probabilities map[string]float64
		}
	}
	r = c.weir(t, "api", "/endpoints/"+name+"/predict", "--data", string(example))
	err := json.Unmarshal([]byte(r.stdout), &response)
	if err != nil || response.RequestID == "" || len(response.Results) != 1 || response.Results[0].Probabilities[response.Results[0].Label] == 0 {
		t.Errorf("got %+v, %v, want a request id, and a label with its probability", r, err)
	}
}

// awaitPrediction waits until a deployed digits model serves a prediction.
func (c *cluster) awaitPrediction(t *testing.T, name string) {
	t.Helper()
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(100 * time.Millisecond) {
		code, _, err := infer(c.endpoint(t, name), name, 64)
		if err == nil && code == http.StatusOK {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("no replica of %s responds: %d, %v", name, code, err)
		}
	}
}

// infer requests a prediction for a blank image.
func infer(endpoint, model string, pixels int) (code int, body string, err error) {
	data := strings.TrimSuffix(strings.Repeat("0,", pixels), ",")
	request := fmt.Sprintf(`{"inputs": [{"name": "features", "shape": [1, %d], "datatype": "FP32", "data": [%s]}]}`, pixels, data)
	client := http.Client{Timeout: hang.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Post(endpoint+"/v2/models/"+model+"/infer", "application/json", strings.NewReader(request))
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	return response.StatusCode, string(content), err
}

// endpoint returns the URL of a deployment's only replica, or "" if it has none yet.
func (c *cluster) endpoint(t *testing.T, name string) string {
	t.Helper()
	var deployments []struct {
		Name  string
		Tasks []struct{ Address string }
	}
	r := c.weir(t, "deployment", "ls", "-o", "json")
	if err := json.Unmarshal([]byte(r.stdout), &deployments); err != nil {
		t.Fatalf("weir deployment ls: %v\n%s%s", err, r.stdout, r.stderr)
	}
	for _, d := range deployments {
		if d.Name == name && len(d.Tasks) > 0 {
			return "http://" + d.Tasks[0].Address
		}
	}
	return ""
}
