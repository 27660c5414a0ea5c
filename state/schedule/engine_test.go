package schedule_test

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
)

// engineNode returns a node that represents ten machines with four CPUs and 8 GiB each.
func engineNode(name string) schedule.Node {
	n := node(name, 40000, 80*gib)
	n.Record = &weirv1.Node{Name: name, Engine: "slurm", Largest: &weirv1.Resources{CpuMillis: 4000, MemoryBytes: 8 * gib}}
	return n
}

func TestProcessFitsOneMachineOfAnEngine(t *testing.T) {
	machines := []schedule.Node{engineNode("slurm")}
	if plan := schedule.PlaceOnFree(machines, []schedule.Gang{gang("small", weirv1.Role_ROLE_WORKER, 10, 8*gib)}); len(plan.Placements) != 10 {
		t.Errorf("a gang that fills the engine is not placed: %v", reasons(plan))
	}
	plan := schedule.PlaceOnFree(machines, []schedule.Gang{gang("large", weirv1.Role_ROLE_WORKER, 1, 16*gib)})
	if reason := reasons(plan)["large"]; !strings.Contains(reason, "needs 16 GiB of memory, but no eligible node has more than 8 GiB free") {
		t.Errorf("process larger than any machine: got reason %q, placements %v", reason, plan.Placements)
	}
}

func TestReplicasAvoidEngines(t *testing.T) {
	machines := []schedule.Node{node("a", 4000, 8*gib), engineNode("slurm")}
	taken := schedule.Location{Role: weirv1.Role_ROLE_SERVE, Node: "a"}
	plan := schedule.PlaceOnFree(machines, []schedule.Gang{replica("r", taken, taken)})
	if len(plan.Placements) != 1 || plan.Placements[0].Node != "a" {
		t.Errorf("got placements %v, want the replica on node a", plan.Placements)
	}
	plan = schedule.PlaceOnFree(machines[1:], []schedule.Gang{replica("r")})
	if len(plan.Placements) != 1 {
		t.Errorf("replica was not placed on the engine as the only node: %v", reasons(plan))
	}
}
