package routing

import (
	"fmt"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state/stateview"
)

func TestTableThatFitsNoNodeIsSharded(t *testing.T) {
	const nodeMemory, table = 2 << 30, 3 << 30
	for _, settings := range []string{"", `, "isolated": true`, `, "shards": 2`} {
		s := newHarness(t, nodeMemory)
		for _, name := range []string{"n1", "n2", "n3", "n4"} {
			s.apply(&weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: &weirv1.Node{
				Name: name, Gateway: name + ":8000", Edition: 3, Capacity: &weirv1.Resources{CpuMillis: 2000, MemoryBytes: nodeMemory},
			}}})
		}
		s.deploy("a", 1, settings)
		s.settle() // All processes start on n1.
		for _, task := range s.assigned["a"] {
			shards := s.processes[task].desired["a"][0].Shards
			s.RecordStatuses(task, []*weirv1.HeldStatus{{
				Deployment: "a", Version: 1, Shards: shards, Error: "too large", MemoryBytes: table / uint64(max(shards, 1)), TableBytes: table,
			}})
		}
		size := s.sizes(s.machine.MinSharedPoolSize())[0]
		if err := s.apply(sizeEntry(size.alternatives(s.machine)[0])); err != nil {
			t.Fatalf("settings %q: %v", settings, err)
		}
		gangs, _ := s.machine.Waiting(time.Unix(1000, 0))
		for i, gang := range gangs {
			id := gang.Tasks[0].TaskID
			s.apply(&weirv1.Entry{Command: &weirv1.Entry_Placements{Placements: &weirv1.Placements{Placements: []*weirv1.Placement{{TaskId: id, Node: fmt.Sprint("n", i+2)}}}}})
			s.apply(&weirv1.Entry{Command: &weirv1.Entry_TaskJoined{TaskJoined: &weirv1.TaskHello{TaskId: id, Pid: 1, Address: id, CpuClass: "avx2", Frames: true}}})
		}
		for _, node := range s.machine.SchedulableNodes() {
			if node.Free.MemoryBytes < 0 {
				t.Errorf("settings %q: %s is overcommitted", settings, node.Name)
			}
		}
		for _, process := range s.pools[route.DedicatedPool("a")].Processes {
			if route.Route(s.table, "a") != nil {
				t.Fatalf("settings %q: the version is routed before %s has loaded it", settings, process.TaskId)
			}
			if held := s.Orders(process.TaskId)[0].GetHeld(); len(held.Peers) != 2 || held.TaskId != process.TaskId || held.MemoryBytes < table/2 {
				t.Errorf("settings %q: order %v", settings, held)
			}
			s.RecordStatuses(process.TaskId, []*weirv1.HeldStatus{{Deployment: "a", Version: 1, Shards: 2}})
			s.settle()
		}
		if r := route.Route(s.table, "a"); r.GetVersion().GetShards() != 2 || r.GetReplicas() != 2 {
			t.Errorf("settings %q: route %v, want two shards", settings, r)
		}
		s.deploy("a", 2, "")
		if next := stateview.Deployments(s.machine, "a")[0].Next; next.Shards != 2 {
			t.Errorf("settings %q: the next version has %d shards", settings, next.Shards)
		}
		tooLarge := stateview.ShardNeed{Deployment: "a", Version: stateview.Deployments(s.machine, "a")[0].Next.Version, Memory: func(n uint32) uint64 { return 100 << 30 / uint64(n) }}
		if plan := stateview.PlanShards(s.machine, tooLarge); plan != nil {
			t.Errorf("settings %q: a table larger than the cluster gets the plan %v", settings, plan)
		}
	}
}
