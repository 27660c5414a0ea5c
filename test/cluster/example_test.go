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

// TestExampleFromFileToPrediction runs the unmodified examples/digits twice, and requests a prediction after each run.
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
			run := c.watch(client, c.submit(client, string(spec), digitsInputs(t)).Id, nil)
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Fatal(describe(run))
			}
			var endpoint string
			if err := json.Unmarshal([]byte(run.Steps[len(run.Steps)-1].Outputs["endpoint"]), &endpoint); err != nil {
				t.Fatal(err)
			}
			response := c.predict(endpoint, "digits")
			for deadline := time.Now().Add(time.Second); response.Version != fmt.Sprint(version) && time.Now().Before(deadline); {
				time.Sleep(time.Millisecond) // The gateway's routing table follows the state.
				response = c.predict(endpoint, "digits")
			}
			if response.Version != fmt.Sprint(version) || len(response.Outputs) == 0 {
				t.Errorf("version %d returned %+v", version, response)
			}
		}
		c.checkLogs(client.Control())
	})
}

type prediction struct {
	Version string `json:"model_version"`
	Outputs []any  `json:"outputs"`
}

// predict requests a prediction for a blank image, dialing from the endpoint's host.
func (c *cluster) predict(endpoint, model string) prediction {
	c.t.Helper()
	return c.infer(endpoint, model, map[string]any{"name": "features", "shape": []int{1, 64}, "datatype": "FP32", "data": make([]float32, 64)})
}

// infer is predict for any input tensors.
func (c *cluster) infer(endpoint, model string, inputs ...any) prediction {
	c.t.Helper()
	_, address, _ := strings.Cut(endpoint, "://")
	host, _, _ := strings.Cut(address, ":")
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.network.Host(host).Dial(ctx, address)
	}}
	defer transport.CloseIdleConnections()
	body, err := json.Marshal(map[string]any{"inputs": inputs})
	if err != nil {
		c.t.Fatal(err)
	}
	client := http.Client{Transport: transport, Timeout: time.Minute}
	response, err := client.Post("http://"+address+"/v2/models/"+model+"/infer", "application/json", bytes.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	var result prediction
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil || response.StatusCode != http.StatusOK {
		c.t.Fatalf("%s: %v %+v", response.Status, err, result)
	}
	return result
}

// checkLogs checks that the log of the latest run's train step has lines from all its tasks, in time order.
func (c *cluster) checkLogs(client weirv1.ControlClient) {
	c.t.Helper()
	stream, err := client.ReadLogs(c.t.Context(), &weirv1.ReadLogsRequest{Run: "last", Step: "train", Follow: true})
	if err != nil {
		c.t.Fatal(err)
	}
	logged := make(map[string]bool)
	var last time.Time
	for {
		response, err := stream.Recv()
		if err != nil {
			break
		}
		for _, line := range response.Lines {
			if update := line.Time.AsTime(); update.Before(last) {
				c.t.Errorf("line of %v after one of %v", update, last)
			} else {
				last = update
			}
			logged[line.TaskId[strings.IndexByte(line.TaskId, '/'):]] = true
		}
	}
	for _, task := range []string{"/train/1/worker/0/1", "/train/1/worker/1/1", "/train/1/ps/0/1", "/train/1/ps/1/1"} {
		if !logged[task] {
			c.t.Errorf("no line of %s among %v", task, logged)
		}
	}
}
