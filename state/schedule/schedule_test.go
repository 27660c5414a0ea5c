package schedule_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
	"pgregory.net/rapid"
)

const gib = 1 << 30

func node(name string, cpu, memory int64) schedule.Node {
	r := schedule.Resources{CPUMillis: cpu, MemoryBytes: memory}
	return schedule.Node{Name: name, Capacity: r, Free: r}
}

// cores returns one allocation of one CPU on node for each name.
func cores(node string, names ...string) (allocs []schedule.Allocation) {
	for _, name := range names {
		allocs = append(allocs, schedule.Allocation{Name: name, Preemptibility: schedule.Permanent, Held: []schedule.NodeUsage{{Node: node, Resources: schedule.Resources{CPUMillis: 1000}}}})
	}
	return allocs
}

// reasons returns the wait reasons of a plan by gang key.
func reasons(plan *schedule.Plan) map[string]string {
	all := make(map[string]string)
	for i, w := range plan.Waiting {
		all[w.Key] = plan.Reason(&plan.Waiting[i])
	}
	return all
}

func TestReasonNamesBlockingAllocations(t *testing.T) {
	q := schedule.New()
	q.SetNodes([]schedule.Node{node("a", 3000, 8*gib), node("b", 2000, 8*gib)})
	q.Put("", []schedule.Gang{gang("g", weirv1.Role_ROLE_WORKER, 1, gib)},
		append(cores("a", "run 3 train", "deployment x", "deployment y"), cores("b", "run 3 train", "deployment z")...))
	const want = "needs 1 CPU, but no eligible node has more than 0 CPU free (in use: 2 CPU by run 3 train, 1 CPU by deployment x, 1 CPU by deployment y, 1 CPU by 1 more)"
	if got := reasons(q.Pass(time.Time{}, schedule.Quick))["g"]; got != want {
		t.Errorf("got %q", got)
	}
}

// gang returns a gang of count processes that each need one CPU and the given memory.
func gang(key string, role weirv1.Role, count int, memory int64) schedule.Gang {
	g := schedule.Gang{Key: key, Name: key}
	for i := range count {
		g.Tasks = append(g.Tasks, schedule.Task{
			TaskID: fmt.Sprintf("%s/%d", key, i), Role: role, Resources: schedule.Resources{CPUMillis: 1000, MemoryBytes: memory},
		})
	}
	return g
}

func withChange(g schedule.Gang, change func(*schedule.Gang)) schedule.Gang {
	change(&g)
	return g
}

func withGPUs(n schedule.Node, gpus uint32) schedule.Node {
	n.Capacity = n.Capacity.Plus(schedule.FromProto(&weirv1.Resources{Gpus: gpus}))
	n.Free = n.Free.Plus(schedule.FromProto(&weirv1.Resources{Gpus: gpus}))
	return n
}

func onGPUs(g schedule.Gang, gpus uint32) schedule.Gang {
	for i := range g.Tasks {
		g.Tasks[i].Resources = g.Tasks[i].Resources.Plus(schedule.FromProto(&weirv1.Resources{Gpus: gpus}))
	}
	return g
}

// replica returns the gang of one serving replica whose peers are at the given locations.
func replica(key string, others ...schedule.Location) schedule.Gang {
	g := gang(key, weirv1.Role_ROLE_SERVE, 1, gib)
	g.SpreadGroup, g.Peers = "deployment", others
	return g
}

func TestPlaceOnFree(t *testing.T) {
	const worker, server, command = weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS, weirv1.Role_ROLE_COMMAND
	for _, test := range []struct {
		name  string
		nodes []schedule.Node
		gangs []schedule.Gang
		// want lists "task on node" for placements and "gang: reason" for waiting gangs.
		want []string
	}{
		{
			"processes of a command share one node, even if some fit on a fuller one",
			[]schedule.Node{withGPUs(node("a", 8000, 8*gib), 1), withGPUs(node("b", 8000, 16*gib), 3), withGPUs(node("c", 8000, 32*gib), 4)},
			[]schedule.Gang{onGPUs(gang("g", command, 3, gib), 1)},
			[]string{"g/0 on b", "g/1 on b", "g/2 on b"},
		},
		{
			"a command uses few nodes, with consecutive ranks together",
			[]schedule.Node{withGPUs(node("a", 8000, 8*gib), 1), withGPUs(node("b", 8000, 16*gib), 3), withGPUs(node("c", 8000, 32*gib), 2)},
			[]schedule.Gang{onGPUs(gang("g", command, 5, gib), 1)},
			[]string{"g/0 on b", "g/1 on b", "g/2 on b", "g/3 on c", "g/4 on c"},
		},
		{
			"CPU-only processes avoid GPU nodes",
			[]schedule.Node{withGPUs(node("a", 1000, gib), 1), node("b", 8000, 8*gib)},
			[]schedule.Gang{gang("w", worker, 1, gib)},
			[]string{"w/0 on b"},
		},
		{
			"too few GPUs",
			[]schedule.Node{withGPUs(node("a", 1000, 8*gib), 4), node("b", 8000, 8*gib)},
			[]schedule.Gang{onGPUs(gang("w", worker, 1, gib), 8)},
			[]string{"w: needs 8 GPUs, but node a has 4 free"},
		},
		{
			"no node with these labels",
			[]schedule.Node{node("a", 8000, 8*gib)},
			[]schedule.Gang{{Key: "w", Tasks: gang("w", worker, 1, gib).Tasks, Where: []*weirv1.Where{{Label: "gpu", Values: []string{"h*"}}, {Label: "zone", Values: []string{"a", "b"}, Not: true}}}},
			[]string{"w: no connected node has the labels gpu=h*, zone not a or b; 'weir node ls' shows the labels of each node"},
		},
		{
			"servers are spread, workers packed",
			[]schedule.Node{node("a", 8000, 8*gib), node("b", 8000, 8*gib)},
			[]schedule.Gang{gang("s", server, 2, gib), gang("w", worker, 2, gib)},
			[]string{"s/0 on a", "s/1 on b", "w/0 on a", "w/1 on a"},
		},
		{
			"the largest process is placed first",
			[]schedule.Node{node("a", 8000, 8*gib), node("b", 8000, 2*gib)},
			[]schedule.Gang{{Key: "s", Tasks: append(gang("s", server, 2, gib).Tasks, gang("large", server, 1, 8*gib).Tasks...)}},
			[]string{"large/0 on a", "s/0 on b", "s/1 on b"},
		},
		{
			"replicas are spread across gangs",
			[]schedule.Node{node("a", 8000, 8*gib), node("b", 8000, 8*gib), node("c", 8000, 8*gib)},
			[]schedule.Gang{replica("r0"), replica("r1"), replica("r2")},
			[]string{"r0/0 on a", "r1/0 on b", "r2/0 on c"},
		},
		{
			"a replacement replica avoids its peers",
			[]schedule.Node{node("a", 2000, 8*gib), node("b", 8000, 8*gib)},
			[]schedule.Gang{replica("r1", schedule.Location{Role: weirv1.Role_ROLE_SERVE, Node: "a"})},
			[]string{"r1/0 on b"},
		},
		{
			"replicas share a node if there is no other",
			[]schedule.Node{node("a", 8000, 8*gib)},
			[]schedule.Gang{replica("r0"), replica("r1")},
			[]string{"r0/0 on a", "r1/0 on a"},
		},
		{
			"a gang is placed whole or not at all",
			[]schedule.Node{node("a", 8000, 4*gib)},
			[]schedule.Gang{gang("big", worker, 3, 2*gib), gang("small", worker, 1, 3*gib)},
			[]string{"small/0 on a", "big: 0 of 3 tasks fit; the next needs 2 GiB of memory, but no eligible node has more than 1 GiB free (in use: 3 GiB by small)"},
		},
		{
			"the reason names what is missing",
			[]schedule.Node{node("a", 8000, 4*gib), node("b", 8000, 2*gib)},
			[]schedule.Gang{gang("g", worker, 1, 6*gib)},
			[]string{"g: needs 6 GiB of memory, but no eligible node has more than 4 GiB free"},
		},
		{
			"workers prefer nodes with their data",
			[]schedule.Node{node("a", 8000, 4*gib), node("b", 8000, 8*gib)},
			[]schedule.Gang{withChange(gang("g", worker, 1, gib), func(g *schedule.Gang) { g.Near = []string{"b"} })},
			[]string{"g/0 on b"},
		},
		{
			"one process on each node",
			[]schedule.Node{node("a", 8000, 8*gib), node("b", 8000, 8*gib)},
			[]schedule.Gang{
				withChange(gang("g", command, 2, gib), func(g *schedule.Gang) { g.PerNode = 1 }),
				withChange(gang("h", command, 3, gib), func(g *schedule.Gang) { g.PerNode = 1 }),
			},
			[]string{"g/0 on a", "g/1 on b", "h: 2 of 3 tasks fit; the next needs 1 CPU and 1 GiB on a node that has fewer than 1 of these tasks"},
		},
		{
			"one process on each node, with different sizes",
			[]schedule.Node{node("a", 8000, 8*gib), node("b", 8000, 8*gib)},
			[]schedule.Gang{{Key: "g", PerNode: 1, Tasks: append(gang("large", command, 1, 2*gib).Tasks, gang("small", command, 1, gib).Tasks...)}},
			[]string{"large/0 on a", "small/0 on b"},
		},
		{
			"a whole node is shared with no other run",
			[]schedule.Node{node("a", 8000, 8*gib), node("b", 8000, 8*gib)},
			[]schedule.Gang{gang("f", command, 1, gib), withChange(gang("g", command, 1, gib), func(g *schedule.Gang) { g.WholeNodes = true }), gang("h", command, 7, gib)},
			[]string{"f/0 on a", "g/0 on b", "h/0 on a", "h/1 on a", "h/2 on a", "h/3 on a", "h/4 on a", "h/5 on a", "h/6 on a"},
		},
		{
			"no node",
			nil,
			[]schedule.Gang{gang("g", worker, 1, 1)},
			[]string{"g: no node is connected, or all are drained"},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			plan := schedule.PlaceOnFree(test.nodes, test.gangs)
			var got []string
			for _, p := range plan.Placements {
				got = append(got, p.TaskId+" on "+p.Node)
			}
			for _, g := range test.gangs {
				if reason := reasons(plan)[g.Key]; reason != "" {
					got = append(got, g.Key+": "+reason)
				}
			}
			if strings.Join(got, "\n") != strings.Join(test.want, "\n") {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(test.want, "\n"))
			}
		})
	}
}

func TestNumericsClassBindsAGangToItsNodes(t *testing.T) {
	other := node("a", 8000, 8*gib)
	other.Numerics = "f64"
	g := gang("g", weirv1.Role_ROLE_WORKER, 1, gib)
	g.Numerics = "f32"
	if err := schedule.CheckFeasible([]schedule.Node{other}, g); err == nil || !strings.Contains(err.Error(), "numerics class f32") {
		t.Errorf("got %v", err)
	}
	fitting := node("b", 8000, 8*gib)
	fitting.Numerics = "f32"
	if err := schedule.CheckFeasible([]schedule.Node{other, fitting}, g); err != nil {
		t.Error(err)
	}
}

func TestGangWaitsForNodeWithItsEdition(t *testing.T) {
	released, upgraded := node("released", 4000, gib), node("upgraded", 4000, gib)
	upgraded.Edition = 2
	g := gang("run/step", weirv1.Role_ROLE_WORKER, 1, gib/2)
	g.Edition = 2
	if plan := schedule.PlaceOnFree([]schedule.Node{released}, []schedule.Gang{g}); len(plan.Placements) > 0 || !strings.Contains(reasons(plan)[g.Key], "supports edition 2") {
		t.Errorf("got %v", plan)
	}
	if plan := schedule.PlaceOnFree([]schedule.Node{released, upgraded}, []schedule.Gang{g}); len(plan.Placements) != 1 || plan.Placements[0].Node != "upgraded" {
		t.Errorf("got %v", plan)
	}
	g.Edition = 0
	if plan := schedule.PlaceOnFree([]schedule.Node{released}, []schedule.Gang{g}); len(plan.Placements) != 1 {
		t.Errorf("gang without an edition was not placed: %v", plan)
	}
}

// No node is overcommitted, and every gang is either placed completely or waits with a reason.
func TestPlanInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		amount := rapid.Int64Range(0, 8)
		var nodes []schedule.Node
		free := make(map[string]schedule.Resources)
		for i := range rapid.IntRange(0, 4).Draw(t, "nodes") {
			n := node(fmt.Sprintf("n%d", i), amount.Draw(t, "cpu")*1000, amount.Draw(t, "memory")*gib)
			nodes = append(nodes, n)
			free[n.Name] = n.Free
		}
		var gangs []schedule.Gang
		resources := make(map[string]schedule.Resources)
		for i := range rapid.IntRange(0, 4).Draw(t, "gangs") {
			role := rapid.SampledFrom([]weirv1.Role{weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS}).Draw(t, "role")
			g := gang(fmt.Sprintf("g%d", i), role, rapid.IntRange(1, 4).Draw(t, "size"), amount.Draw(t, "need")*gib)
			gangs = append(gangs, g)
			for _, p := range g.Tasks {
				resources[p.TaskID] = p.Resources
			}
		}
		plan := schedule.PlaceOnFree(nodes, gangs)
		placed := make(map[string]int)
		for _, p := range plan.Placements {
			free[p.Node] = free[p.Node].Minus(resources[p.TaskId])
			key, _, _ := strings.Cut(p.TaskId, "/")
			placed[key]++
		}
		for name, remaining := range free {
			if !remaining.Covers(schedule.Resources{}) {
				t.Errorf("node %s is overcommitted: %v", name, remaining)
			}
		}
		for _, g := range gangs {
			isWaiting := reasons(plan)[g.Key] != ""
			if n := placed[g.Key]; (isWaiting && n != 0) || (!isWaiting && n != len(g.Tasks)) {
				t.Errorf("gang %s: %d of %d placed, reason %q", g.Key, n, len(g.Tasks), reasons(plan)[g.Key])
			}
		}
	})
}
