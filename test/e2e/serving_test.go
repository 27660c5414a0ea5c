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
)

// TestDeployedModelAnswers runs the example to its end, asks the model as any program could, and kills the replica.
func TestDeployedModelAnswers(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	step := c.succeed(t, filepath.Join("..", "..", "examples", "digits", "digits.yaml")).step(t, "deploy")
	var endpoint string
	step.output(t, "endpoint", &endpoint)

	if code, body, err := infer(endpoint, "digits", 64); err != nil || code != http.StatusOK || !strings.Contains(body, `"model_version"`) {
		t.Errorf("infer with 64 pixels = %d, %v, want 200 and the model's version:\n%s", code, err, body)
	}
	if code, body, err := infer(endpoint, "digits", 63); err != nil || code != http.StatusBadRequest || !strings.Contains(body, `"error"`) {
		t.Errorf("infer with 63 pixels = %d, %v, want 400 and an error:\n%s", code, err, body)
	}

	c.kill(t, "serve")
	c.awaitAnswer(t, "digits")
}

// awaitAnswer returns when a deployed model of pictures answers.
func (c *cluster) awaitAnswer(t *testing.T, name string) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		code, _, err := infer(c.endpoint(t, name), name, 64)
		if err == nil && code == http.StatusOK {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("no replica of %s answers: %d, %v", name, code, err)
		}
	}
}

// infer asks a model about a picture without ink.
func infer(endpoint, model string, pixels int) (code int, body string, err error) {
	data := strings.TrimSuffix(strings.Repeat("0,", pixels), ",")
	request := fmt.Sprintf(`{"inputs": [{"name": "features", "shape": [1, %d], "datatype": "FP32", "data": [%s]}]}`, pixels, data)
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Post(endpoint+"/v2/models/"+model+"/infer", "application/json", strings.NewReader(request))
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	return response.StatusCode, string(content), err
}

// endpoint returns where the only replica of a deployment is. One that has not begun yet is nowhere.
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
