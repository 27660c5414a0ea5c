package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// No node of this cluster has user ids.
func TestNewNodeThatCannotIsolateTeamsAwaitsADecision(t *testing.T) {
	t.Parallel()
	const steps = "\n  split: {operator: split, where: {name: %s}, with: {data: \"${inputs.data}\", label: cost, predict: number, ignore: [channel]}}"
	tables := map[string][]string{"data": costs(1)}
	undecided := func(cfg *agent.Config) { cfg.Labels = nil }
	synctest.Test(t, func(t *testing.T) {
		c := retraining{cluster: newCluster(t, 1)}
		c.api = c.client(secret)
		c.startNode("n1", undecided)
		c.awaitSchedulable(c.api, 1)
		c.addTeam()
		decide := func(node, decision string) {
			orFatal(c.api.Control().LabelNode(t.Context(), &weirv1.LabelNodeRequest{Node: node, Labels: map[string]string{"user-code": decision}}))(t)
		}
		expectClosed := func(node string) {
			t.Helper()
			if _, err := c.api.Control().SubmitRun(t.Context(), c.request(fmt.Sprintf(steps, node), tables)); !strings.Contains(fmt.Sprint(err), "user-code=allow") {
				t.Errorf("a run on %s: got %v, want a refusal with the remedy", node, err)
			}
		}
		second := c.startNode("n2", undecided)
		c.awaitSchedulable(c.api, 2)
		second.stop()
		c.startNode("n2", undecided)
		c.awaitSchedulable(c.api, 2)
		c.run(fmt.Sprintf(steps, "n1"), tables)
		expectClosed("n2")

		decide("n1", "refuse")
		decide("n2", "allow")
		c.run(fmt.Sprintf(steps, "n2"), tables)
		expectClosed("n1")
	})
}
