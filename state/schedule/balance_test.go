package schedule_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
)

func trainingGang(workers, servers int, worker, server schedule.Resources) schedule.Gang {
	g := schedule.Gang{Key: "A/train"}
	for i := range workers {
		g.Tasks = append(g.Tasks, schedule.Task{TaskID: fmt.Sprint("w", i), Role: weirv1.Role_ROLE_WORKER, Resources: worker})
	}
	for i := range servers {
		g.Tasks = append(g.Tasks, schedule.Task{TaskID: fmt.Sprint("s", i), Role: weirv1.Role_ROLE_PS, Resources: server})
	}
	return g
}

func nodesOf(sizes ...schedule.Resources) (nodes []schedule.Node) {
	for i, size := range sizes {
		nodes = append(nodes, schedule.Node{Name: fmt.Sprint("n", i), Capacity: size, Free: size})
	}
	return nodes
}

func sized(cpus, memory, gpus int64) schedule.Resources {
	return schedule.Resources{CPUMillis: cpus * 1000, MemoryBytes: memory * gib, GPUs: gpus}
}

func TestRolesAreBalancedOverGangsNodes(t *testing.T) {
	one, two := sized(1, 1, 0), sized(2, 8, 0)
	times := func(n int, size schedule.Resources) []schedule.Node {
		return nodesOf(slices.Repeat([]schedule.Resources{size}, n)...)
	}
	for _, test := range []struct {
		name  string
		nodes []schedule.Node
		gang  schedule.Gang
		want  string // the tasks of each node
	}{
		{"four nodes", times(4, two), trainingGang(4, 4, one, one), "s0 w0, s1 w1, s2 w2, s3 w3"},
		{"two nodes", times(2, two), trainingGang(2, 2, one, one), "s0 w0, s1 w1"},
		{"neighbors share a node", times(2, sized(4, 8, 0)), trainingGang(4, 4, one, one), "s0 s1 w0 w1, s2 s3 w2 w3"},
		{"no further node is used", times(4, two), trainingGang(3, 1, one, one), "w0 w1, s0 w2, , "},
		{"larger servers", times(2, two), trainingGang(2, 2, one, sized(1, 4, 0)), "s0 w0, s1 w1"},
		{"only the packed layout fits", nodesOf(sized(4, 8, 0), sized(2, 2, 0)), trainingGang(2, 2, sized(2, 4, 0), one), "w0 w1, s0 s1"},
		{"GPUs stay packed", times(2, sized(8, 8, 2)), trainingGang(2, 2, sized(1, 1, 1), one), "s0 w0 w1, s1"},
		{"GPU nodes", times(2, sized(3, 8, 3)), trainingGang(4, 2, sized(1, 1, 1), one), "s0 w0 w1, s1 w2 w3"},
		{
			"a node to avoid gets no more", times(2, sized(3, 8, 0)),
			withChange(trainingGang(2, 2, one, one), func(g *schedule.Gang) { g.Avoid = []string{"n1"} }), "s0 w0 w1, s1",
		},
	} {
		tasks := make(map[string][]string)
		for _, p := range schedule.PlaceOnFree(test.nodes, []schedule.Gang{test.gang}).Placements {
			tasks[p.Node] = append(tasks[p.Node], p.TaskId)
		}
		var layout []string
		for _, n := range test.nodes {
			slices.Sort(tasks[n.Name])
			layout = append(layout, strings.Join(tasks[n.Name], " "))
		}
		if got := strings.Join(layout, ", "); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

// CheckFeasible does not balance, so it shows where bin packing alone starts a gang.
func TestBalancedGangStartsWhereverPackedOneDoes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size := func(most, gpus int64) *rapid.Generator[schedule.Resources] {
			return rapid.Custom(func(t *rapid.T) schedule.Resources {
				return sized(rapid.Int64Range(1, most).Draw(t, "cpus"), rapid.Int64Range(1, most).Draw(t, "memory"), rapid.Int64Range(0, gpus).Draw(t, "gpus"))
			})
		}
		nodes := nodesOf(rapid.SliceOfN(size(12, 4), 3, 8).Draw(t, "nodes")...)
		count := rapid.IntRange(1, 6)
		g := trainingGang(count.Draw(t, "workers"), count.Draw(t, "servers"), size(3, 1).Draw(t, "worker"), size(3, 0).Draw(t, "server"))
		placements := schedule.PlaceOnFree(nodes, []schedule.Gang{g}).Placements
		if fits := schedule.CheckFeasible(nodes, g) == nil; fits != (len(placements) == len(g.Tasks)) {
			t.Fatalf("feasible: %v, but placed %v", fits, placements)
		}
		for _, p := range placements {
			n := &nodes[slices.IndexFunc(nodes, func(n schedule.Node) bool { return n.Name == p.Node })]
			task := g.Tasks[slices.IndexFunc(g.Tasks, func(task schedule.Task) bool { return task.TaskID == p.TaskId })]
			if !n.Free.Covers(task.Resources) {
				t.Fatalf("node %s is overcommitted: %v", n.Name, placements)
			}
			n.Free = n.Free.Minus(task.Resources)
		}
	})
}
