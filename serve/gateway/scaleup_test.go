package gateway_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/weir-ml/weir/inference/protocol"
)

// The process rejects the first requests as overloaded. The gateway retries for an autoscaled deployment, but returns
// the 429 immediately for a fixed number of replicas.
func TestRequestsWaitForStartingReplicas(t *testing.T) {
	c := start(t)
	var rejections atomic.Int32
	c.process(func(ctx context.Context, r *protocol.Request) *protocol.Answer {
		if string(r.Body) == "x" && rejections.Add(1) < 4 {
			return &protocol.Answer{Code: http.StatusTooManyRequests, Untouched: true, Header: protocol.Header{JSONBytes: -1}, Body: []byte(`{"error":"full"}`)}
		}
		return echo(ctx, r)
	})
	c.deploy("elastic", 1, 1).MostReplicas = 1 // It is at its maximum, but the replica has just started.
	c.deploy("fixed", 1, 1)
	c.publish()
	c.await("/v2/models/elastic/infer", "elastic infer 1 ")
	if code, _, body := c.send("POST", "/v2/models/fixed/infer", "x"); code != http.StatusTooManyRequests {
		t.Errorf("a fixed number of replicas: %d %s", code, body)
	}
	if code, _, body := c.send("POST", "/v2/models/elastic/infer", "x"); code != http.StatusOK {
		t.Errorf("replicas that have just started: %d %s", code, body)
	}
}
