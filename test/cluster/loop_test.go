package cluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// TestExampleFromFileToPrediction runs examples/digits as it is, twice, and asks the deployment in between and at the end.
func TestExampleFromFileToPrediction(t *testing.T) {
	t.Parallel()
	spec, err := os.ReadFile("../../examples/digits/digits.yaml")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startNode("n1")
		client := c.client(secret)
		for version := 1; version <= 2; version++ {
			run := c.watch(client, c.submit(client, string(spec), digits(t)).Id, nil)
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Fatal(describe(run))
			}
			var endpoint string
			if err := json.Unmarshal([]byte(run.Steps[len(run.Steps)-1].Outputs["endpoint"]), &endpoint); err != nil {
				t.Fatal(err)
			}
			answer := c.predict(endpoint, "digits")
			if answer.Version != fmt.Sprint(version) || len(answer.Outputs) == 0 {
				t.Errorf("version %d answers %+v", version, answer)
			}
		}
		c.checkLogs(client.Control())
	})
}

type prediction struct {
	Version string `json:"model_version"`
	Outputs []any  `json:"outputs"`
}

// predict asks a deployment for the digit on an empty picture, as a program on the machine of the endpoint.
func (c *cluster) predict(endpoint, model string) prediction {
	c.t.Helper()
	_, at, _ := strings.Cut(endpoint, "://")
	host, _, _ := strings.Cut(at, ":")
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.network.Host(host).Dial(ctx, address)
	}}
	defer transport.CloseIdleConnections()
	body, err := json.Marshal(map[string]any{"inputs": []any{map[string]any{
		"name": "features", "shape": []int{1, 64}, "datatype": "FP32", "data": make([]float32, 64),
	}}})
	if err != nil {
		c.t.Fatal(err)
	}
	client := http.Client{Transport: transport, Timeout: time.Minute}
	response, err := client.Post("http://"+at+"/v2/models/"+model+"/infer", "application/json", bytes.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	var answer prediction
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || response.StatusCode != http.StatusOK {
		c.t.Fatalf("%s: %v %+v", response.Status, err, answer)
	}
	return answer
}

// checkLogs reads the log of the last run's training and wants the lines of all its tasks by time.
func (c *cluster) checkLogs(client weirv1.ControlClient) {
	c.t.Helper()
	stream, err := client.ReadLogs(c.t.Context(), &weirv1.ReadLogsRequest{Run: "last", Step: "train", Follow: true})
	if err != nil {
		c.t.Fatal(err)
	}
	speakers := make(map[string]bool)
	var last time.Time
	for {
		answer, err := stream.Recv()
		if err != nil {
			break
		}
		for _, line := range answer.Lines {
			if now := line.Time.AsTime(); now.Before(last) {
				c.t.Errorf("line of %v after one of %v", now, last)
			} else {
				last = now
			}
			speakers[line.TaskId[strings.IndexByte(line.TaskId, '/'):]] = true
		}
	}
	for _, task := range []string{"/train/1/worker/0/1", "/train/1/worker/1/1", "/train/1/ps/0/1", "/train/1/ps/1/1"} {
		if !speakers[task] {
			c.t.Errorf("no line of %s among %v", task, speakers)
		}
	}
}
