package state_test

import (
	"fmt"
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
)

// host returns an entry that adds a node with capacity for 32 processes. labels are pairs of a key and a value.
func host(name string, labels ...string) *weirv1.Entry {
	entry := nodeJoined(name)
	node := entry.GetNodeJoined()
	node.Capacity, node.Labels = &weirv1.Resources{CpuMillis: 32_000, MemoryBytes: 32 << 30}, make(map[string]string)
	for pair := range slices.Chunk(labels, 2) {
		node.Labels[pair[0]] = pair[1]
	}
	return entry
}

func sizedStep(replicas int, workers, servers uint32) *weirv1.Step {
	step := trainStep(1000)
	step.Config, step.Groups[0].Count, step.Groups[1].Count = fmt.Sprintf(`{"replicas": %d, "partitions": 8}`, replicas), workers, servers
	return step
}

// jobOn starts a job on the given hosts, and then adds the idle ones.
func jobOn(t *testing.T, format uint32, step *weirv1.Step, hosts []*weirv1.Entry, idle ...*weirv1.Entry) *log {
	t.Helper()
	l := newLog()
	l.copies, l.format = true, format
	for _, entry := range hosts {
		l.mustApply(t, entry)
	}
	l.mustApply(t, submit("A", step))
	l.start(t)
	for _, entry := range idle {
		l.mustApply(t, entry)
	}
	return l
}

func fourHosts() []*weirv1.Entry { return []*weirv1.Entry{host("a"), host("b"), host("c"), host("d")} }

// settle acts as the scheduler, the agents and the processes of run A until nothing changes.
func (l *log) settle(t *testing.T) {
	t.Helper()
	for range 50 {
		l.now = l.now.Add(time.Minute)
		before := l.index
		for _, id := range l.replace(t) {
			l.mustApply(t, taskJoined(id, "host:"+id))
		}
		l.start(t)
		l.joinCopies(t)
		for _, task := range l.run(t, "A").Steps[0].Tasks {
			if o, err := l.FindTask(task.Id); err == nil && proc.IsLive(task) && !o.IsCurrent() {
				l.mustApply(t, taskStatus(task.Id, weirv1.TaskState_TASK_STATE_ENDED, nil, nil))
			}
		}
		if l.index == before {
			return
		}
	}
	t.Fatal("the job's processes keep moving")
}

func (l *log) liveTasks(t *testing.T, role weirv1.Role) []*weirv1.Task {
	return slices.DeleteFunc(slices.Clone(l.run(t, "A").Steps[0].Tasks), func(task *weirv1.Task) bool { return task.Role != role || !proc.IsLive(task) })
}

// layout returns the sorted nodes of the live processes of a role, such as "aabb".
func (l *log) layout(t *testing.T, role weirv1.Role) string {
	var nodes []byte
	for _, task := range l.liveTasks(t, role) {
		nodes = append(nodes, task.Node...)
	}
	slices.Sort(nodes)
	return string(nodes)
}

// busiestLink returns the most partitions that a node sends or receives in a step. A node pushes one sum per whole
// subtree of its replicas and pulls once, and a primary sends each version to its backups.
func (l *log) busiestLink(t *testing.T) int {
	nodeOf := make(map[string]string)
	for _, task := range l.run(t, "A").Steps[0].Tasks {
		nodeOf[task.Id] = task.Node
	}
	g, owned, traffic := l.assignment(t), make(map[string]uint64), make(map[string]int)
	for _, worker := range g.Workers {
		for _, replica := range worker.Indices {
			owned[nodeOf[worker.TaskId]] |= 1 << replica
		}
	}
	send := func(from, to string, n int) {
		if from != to {
			traffic["from "+from] += n
			traffic["to "+to] += n
		}
	}
	for _, p := range g.Partitions {
		for node, replicas := range owned {
			send(node, nodeOf[p.Primary()], numSubtrees(replicas, 64))
			send(nodeOf[p.Primary()], node, 1)
		}
		for _, backup := range p.Listed[1:] {
			send(nodeOf[p.Primary()], nodeOf[backup], 1)
		}
	}
	return slices.Max(slices.Collect(maps.Values(traffic)))
}

// numSubtrees returns how many whole subtrees the lowest width bits of set consist of.
func numSubtrees(set uint64, width int) int {
	if n := bits.OnesCount64(set); n == 0 || n == width {
		return min(n, 1)
	}
	return numSubtrees(set&(1<<(width/2)-1), width/2) + numSubtrees(set>>(width/2), width/2)
}

func TestKillsAndScalingKeepTheJobEven(t *testing.T) {
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := jobOn(t, 0, sizedStep(8<<(seed%3), 8, 4), fourHosts(), host("e"))
		first := l.busiestLink(t)
		check := func(after string) {
			t.Helper()
			l.settle(t)
			workers, servers := l.layout(t, weirv1.Role_ROLE_WORKER), l.layout(t, weirv1.Role_ROLE_PS)
			if now := l.busiestLink(t); workers != "aabbccdd" || servers != "abcd" || 10*now > 11*first {
				t.Fatalf("seed %d, after %s: workers on %s, servers on %s; the busiest link carries %d, at first %d", seed, after, workers, servers, now, first)
			}
		}
		for range 10 {
			victims, n := l.liveTasks(t, weirv1.Role_ROLE_WORKER), 1+random.IntN(3)
			if random.IntN(3) == 0 {
				victims, n = l.liveTasks(t, weirv1.Role_ROLE_PS), 1
			}
			for _, i := range random.Perm(len(victims))[:n] {
				l.mustApply(t, taskStatus(victims[i].Id, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{WithNode: true}, nil))
			}
			check("a kill")
		}
		for _, size := range []int{5, 1 + random.IntN(7)} {
			l.mustApply(t, scale("A", uint32(size), 0))
			l.settle(t)
			perNode := make(map[rune]int)
			for _, node := range l.layout(t, weirv1.Role_ROLE_WORKER) {
				perNode[node]++
			}
			if len(l.assignment(t).Workers) != size || len(perNode) != min(size, 4) {
				t.Fatalf("seed %d: %d workers are on %s", seed, size, l.layout(t, weirv1.Role_ROLE_WORKER))
			}
			l.mustApply(t, scale("A", 8, 0))
			check(fmt.Sprintf("scaling to %d and back", size))
		}
	}
}

func TestScalingDownIsEvenFromFormat8(t *testing.T) {
	for format, want := range map[uint32]string{7: "aabbc aabb", 8: "aabcd abcd"} {
		l := jobOn(t, format, sizedStep(8, 8, 8), fourHosts())
		l.mustApply(t, scale("A", 5, 4))
		l.settle(t)
		if got := l.layout(t, weirv1.Role_ROLE_WORKER) + " " + l.layout(t, weirv1.Role_ROLE_PS); got != want {
			t.Errorf("format %d: workers and servers are on %q, want %q", format, got, want)
		}
		l.wantReplicated(t, 2)
	}
}

func TestWorkersTakeANewNodeOnlyForALostOne(t *testing.T) {
	for name, c := range map[string]struct {
		hosts, idle []*weirv1.Entry
		change      *weirv1.Entry
		want        string
	}{
		"a lost node":         {fourHosts(), []*weirv1.Entry{host("e"), host("f")}, nodeLost("b"), "aaccddee"},
		"a drained node":      {fourHosts(), []*weirv1.Entry{host("e"), host("f")}, drainEntry("b", time.Time{}), "aaccddee"},
		"no idle node":        {fourHosts(), nil, nodeLost("b"), "aaacccdd"},
		"growth":              {fourHosts(), []*weirv1.Entry{host("e")}, scale("A", 12, 0), "aaabbbcccddd"},
		"growth on one node":  {fourHosts()[:1], []*weirv1.Entry{host("e")}, scale("A", 10, 0), "aaaaaaaaaa"},
		"a kill on that node": {fourHosts()[:1], []*weirv1.Entry{host("e")}, kill("A/train/1/worker/3/1"), "aaaaaaaa"},
	} {
		l := jobOn(t, 0, sizedStep(16, 8, uint32(len(c.hosts))), c.hosts, c.idle...)
		l.mustApply(t, c.change)
		l.settle(t)
		if got := l.layout(t, weirv1.Role_ROLE_WORKER); got != c.want {
			t.Errorf("%s: the workers are on %s, want %s", name, got, c.want)
		}
	}
}
