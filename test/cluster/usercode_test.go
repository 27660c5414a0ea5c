package cluster_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/enroll"
)

// undecidedNodes returns the nodes for which 'weir doctor --cluster' asks whether they may run user code.
func (c retraining) undecidedNodes() (names []string) {
	stream := orFatal(c.api.Control().ExamineCluster(c.t.Context(), new(weirv1.ExamineClusterRequest)))(c.t)
	for {
		response, err := stream.Recv()
		if err == io.EOF {
			return names
		}
		for _, f := range orFatal(response, err)(c.t).Findings {
			if f.Check == "teams" && f.State == enroll.Error {
				names = append(names, f.About)
			}
		}
	}
}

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
		if names := c.undecidedNodes(); names != nil {
			t.Errorf("with one team, %v need a decision", names)
		}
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
		if names := fmt.Sprint(c.undecidedNodes()); names != "[node n1 node n2]" {
			t.Errorf("%s need a decision, want both nodes", names)
		}

		decide("n1", "refuse")
		decide("n2", "allow")
		c.run(fmt.Sprintf(steps, "n2"), tables)
		expectClosed("n1")
		if names := c.undecidedNodes(); names != nil {
			t.Errorf("%v still need a decision", names)
		}
	})
}
