package health_test

import (
	"fmt"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/health"
)

func TestGatewaysAreReportedOnlyIfNeeded(t *testing.T) {
	a, b := []health.Gateway{{Node: "a", Address: "a:1"}}, []health.Gateway{{Node: "b", Address: "b:1"}}
	for name, c := range map[string]struct {
		gateways health.Gateways
		// want has the state of node a, the addresses for clients, and the results of 'weir doctor --cluster'.
		want string
	}{
		"healthy":          {health.Gateways{AreNeeded: true, Available: a}, "ready [a:1]"},
		"no deployments":   {health.Gateways{Missing: a}, "ready [a:1]"},
		"one is missing":   {health.Gateways{AreNeeded: true, Missing: a, Available: b}, "degraded [b:1], node a: warning"},
		"all are missing":  {health.Gateways{AreNeeded: true, Missing: a}, "degraded [a:1], cluster: error"},
		"none can be seen": {health.Gateways{AreNeeded: true}, "ready [], cluster: warning"},
	} {
		node := &weirv1.Node{Name: "a", Connected: true}
		c.gateways.Mark([]*weirv1.Node{node})
		got := fmt.Sprintf("%s %v", health.NodeState(node, time.Time{}), c.gateways.Addresses(3))
		for _, result := range c.gateways.Examine() {
			got += fmt.Sprintf(", %s: %s", result.About, result.State)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
