package gateway_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/weir-ml/weir/internal/serve/mux"
)

// TestRequestsWaitForReplicasThatBegin has a process that is full at first. Callers of a deployment that may grow do not hear of it, those of
// one with a fixed number do at once.
func TestRequestsWaitForReplicasThatBegin(t *testing.T) {
	c := start(t)
	var refusals atomic.Int32
	c.process(func(ctx context.Context, r *mux.Request) *mux.Answer {
		if string(r.Body) == "x" && refusals.Add(1) < 4 {
			return &mux.Answer{Code: http.StatusTooManyRequests, Untouched: true, Header: mux.Header{JSONBytes: -1}, Body: []byte(`{"error":"full"}`)}
		}
		return says(ctx, r)
	})
	c.deploy("elastic", 1, 1).MostReplicas = 1 // It has all that it may have, but they have just begun.
	c.deploy("fixed", 1, 1)
	c.publish()
	c.await("/v2/models/elastic/infer", "elastic infer 1 ")
	if code, _, answer := c.ask("POST", "/v2/models/fixed/infer", "x"); code != http.StatusTooManyRequests {
		t.Errorf("a fixed number of replicas: %d %s", code, answer)
	}
	if code, _, answer := c.ask("POST", "/v2/models/elastic/infer", "x"); code != http.StatusOK {
		t.Errorf("replicas that have just begun: %d %s", code, answer)
	}
}
