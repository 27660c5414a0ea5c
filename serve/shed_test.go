package serve

import (
	"net/http"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
)

func TestProcessShedsWhileItsQueueIsFull(t *testing.T) {
	p := pushStump(t)
	p.request(http.MethodGet, protocol.PathOpenAPI, "") // Load the model.
	p.index.set("churn", []*weirv1.ServedVersion{p.version})
	sheds := func() bool { return p.shed(&protocol.Request{Deployment: "churn"}, 1<<20) != nil }
	v := p.cache.find(p.version)
	var last *item
	for i := range minWaiting {
		if sheds() {
			t.Fatalf("a request was shed with %d in the queue", i)
		}
		last = &item{Flow: flow{model: v.loadedModel, isLarge: true}, Cost: time.Hour}
		p.batcher.queue.Add(last)
	}
	if !sheds() || v.statsFor(p.metrics, "churn", 1).codes[http.StatusTooManyRequests] != 1 {
		t.Error("with a full queue, a request was not shed, or not counted")
	}
	if p.batcher.rejects(new(loadedModel), 1<<20) {
		t.Error("a request for another model was shed")
	}
	p.batcher.queue.Remove(last)
	if sheds() {
		t.Error("a request was shed although the queue has room again")
	}
}
