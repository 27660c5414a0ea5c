package coordinator_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// A value that is logged to a finished run moves from the leader's memory to the state within two seconds. The run may
// have been archived.
func TestLoggedValueStaysVisibleWhileItIsCommitted(t *testing.T) {
	budget.FullOnly(t)
	synctest.Test(t, func(t *testing.T) {
		const latency = 10 * time.Millisecond // A commit takes at least twice as long.
		network := memnet.New()
		network.SetLatency(latency)
		c := newMLflowClusterOn(t, network)
		post := func(path, body string) string {
			code, response := c.do("POST", "/api/2.0/mlflow/runs/"+path, body)
			if code != http.StatusOK {
				t.Fatalf("%s: %d %s", path, code, response)
			}
			return response
		}
		finishRun := func() string {
			id := volatilePattern.FindString(post("create", "{}"))
			post("update", fmt.Sprintf(`{"run_id": %q, "status": "FINISHED"}`, id))
			return id
		}
		id := finishRun()
		for _, key := range []string{"recent", "archived"} {
			if key == "archived" {
				for range 200 { // The newest 100 runs stay in the state, and the others are archived 100 at a time.
					finishRun()
				}
				time.Sleep(10 * time.Second)
			}
			post("log-metric", fmt.Sprintf(`{"run_id": %q, "key": %q, "value": 1, "timestamp": 1}`, id, key))
			var reads sync.WaitGroup
			for range 3 * time.Second / latency {
				reads.Go(func() {
					if _, run := c.do("GET", "/api/2.0/mlflow/runs/get?run_id="+id, ""); !strings.Contains(run, key) {
						t.Errorf("the metric %s is missing: %s", key, run)
					}
				})
				time.Sleep(latency)
			}
			reads.Wait()
		}
	})
}
