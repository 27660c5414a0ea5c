package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

// A restarted agent reuses the ports of legacy serving processes. Like those of the first release, the serving
// processes in this package do not announce support for the frame protocol.
func TestRestartedAgentReusesLegacyPorts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		successors := make(chan *weirv1.TaskSpec, 10)
		c.onTaskStart = func(launch agent.Launch) func() {
			if launch.Spec.Role == weirv1.Role_ROLE_SERVE && !strings.HasSuffix(launch.Spec.TaskId, "/1") {
				successors <- launch.Spec
			}
			return func() {}
		}
		old := c.startNode("n1")
		client := c.client(secret)
		run := c.submit(client, edit.First(trainingSpec, "epochs: 3", "epochs: 1")+`
  export: {operator: export, with: {model: "${steps.train.model}", name: digits}}
  one: {operator: deploy, with: {model: "${steps.export.model}", name: one}}
  two: {operator: deploy, with: {model: "${steps.export.model}", name: two}}
`, digitsInputs(t))
		run = c.watch(client, run.Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(run))
		}
		listed, err := client.Control().ListDeployments(t.Context(), &weirv1.ListDeploymentsRequest{})
		if err != nil || len(listed.Deployments) != 2 {
			t.Fatal(listed, err)
		}
		addresses := make(map[string]string)
		for _, deployment := range listed.Deployments {
			addresses[deployment.Name] = deployment.Tasks[0].Address
		}
		old.stop()
		c.startNode("n1")
		for range addresses {
			select {
			case spec := <-successors:
				if oldAddress := addresses[strings.Split(spec.TaskId, "/")[1]]; !strings.HasSuffix(oldAddress, fmt.Sprint(":", spec.LegacyPort)) {
					t.Errorf("%s gets port %d, its predecessor served at %s", spec.TaskId, spec.LegacyPort, oldAddress)
				}
			case <-time.After(5 * time.Minute):
				t.Fatal("a replica has no successor")
			}
		}
	})
}
