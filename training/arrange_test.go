package training

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
)

// gangHistory applies random server changes to a placement, as the state machine would.
type gangHistory struct {
	*rand.Rand
	servers   []Server
	copies    []Copies
	numCopies int
	last      int
}

func (g *gangHistory) add(node string) {
	g.last++
	g.servers = append(g.servers, Server{Task: fmt.Sprint("ps-", g.last), Node: node})
}

// completeJoin lists one joining copy. It returns false if there is none.
func (g *gangHistory) completeJoin() bool {
	for _, i := range g.Perm(len(g.copies)) {
		if c := &g.copies[i]; c.Joining != "" {
			c.Listed, c.Joining = append(slices.Clone(c.Listed), c.Joining), ""
			return true
		}
	}
	return false
}

func (g *gangHistory) server(task string) *Server {
	for i := range g.servers {
		if g.servers[i].Task == task {
			return &g.servers[i]
		}
	}
	return nil
}

// staying returns the servers that are not leaving, or all servers if all are leaving.
func (g *gangHistory) staying() []Server {
	staying := slices.DeleteFunc(slices.Clone(g.servers), func(s Server) bool { return s.Leaving })
	if len(staying) == 0 {
		return g.servers
	}
	return staying
}

// advance calls Arrange and checks the invariants that must hold after every change.
func (g *gangHistory) advance(t *testing.T) (changed bool) {
	t.Helper()
	before := g.copies
	g.copies = Arrange(before, g.servers, g.numCopies)
	empty := slices.ContainsFunc(before, func(c Copies) bool {
		return !slices.ContainsFunc(c.Listed, func(task string) bool { return g.server(task) != nil })
	})
	for i := range g.copies {
		now, old := &g.copies[i], &before[i]
		seen := make(map[string]bool)
		for _, task := range append(slices.Clone(now.Listed), now.Joining) {
			if task != "" && (seen[task] || g.server(task) == nil) {
				t.Fatalf("partition %d has %+v: %s is a duplicate or dead", i, *now, task)
			}
			seen[task] = true
		}
		if len(now.Listed) == 0 {
			t.Fatalf("partition %d has no copy, with servers %+v", i, g.servers)
		}
		if empty {
			continue
		}
		survivors := slices.DeleteFunc(slices.Clone(old.Listed), func(task string) bool { return g.server(task) == nil })
		if len(now.Listed) < min(len(survivors), g.numCopies, len(g.staying())) {
			t.Fatalf("partition %d had %v and has %v, with %d wanted", i, survivors, now.Listed, g.numCopies)
		}
		for _, task := range now.Listed {
			if !slices.Contains(old.Listed, task) {
				t.Fatalf("partition %d lists %s, which never joined: %v", i, task, old.Listed)
			}
		}
	}
	return !reflect.DeepEqual(before, g.copies)
}

// settle completes joins until the placement converges, and returns the number of changes.
func (g *gangHistory) settle(t *testing.T) (changes int) {
	t.Helper()
	for g.advance(t) || g.completeJoin() {
		changes++
		if changes > 20*len(g.copies)+20 {
			t.Fatalf("placement does not converge: %+v on %+v, want %d copies", g.copies, g.servers, g.numCopies)
		}
	}
	return changes
}

// checkConverged checks the invariants of a converged placement.
func (g *gangHistory) checkConverged(t *testing.T) {
	t.Helper()
	staying := g.staying()
	nodes := make(map[string]bool)
	load, leads := make(map[string]int), make(map[string]int)
	for _, s := range staying {
		nodes[s.Node] = true
	}
	for i, c := range g.copies {
		if want := max(min(g.numCopies, len(staying)), 1); len(c.Listed) != want {
			t.Fatalf("partition %d converged to %v, want %d copies on %+v", i, c.Listed, want, g.servers)
		}
		usedNodes := make(map[string]bool)
		for _, task := range c.Listed {
			s := g.server(task)
			usedNodes[s.Node] = true
			if s.Leaving && len(staying) < len(g.servers) {
				t.Fatalf("partition %d remains on leaving server %+v", i, *s)
			}
			load[task]++
		}
		leads[c.Listed[0]]++
		if len(usedNodes) < min(len(nodes), len(c.Listed)) {
			t.Fatalf("partition %d has all copies on %v, of nodes %v", i, usedNodes, nodes)
		}
	}
	if len(nodes) < len(staying) {
		return // With shared nodes, some servers may need more copies than others.
	}
	maxLoad, minLoad, maxLeads, minLeads := 0, len(g.copies), 0, len(g.copies)
	for _, s := range staying {
		maxLoad, minLoad = max(maxLoad, load[s.Task]), min(minLoad, load[s.Task])
		maxLeads, minLeads = max(maxLeads, leads[s.Task]), min(minLeads, leads[s.Task])
	}
	if maxLoad-minLoad > 1 || maxLeads-minLeads > 2 {
		t.Fatalf("copies %v and primaries %v are not spread evenly over %+v", load, leads, staying)
	}
}

func TestArrangeConvergesUnderRandomChanges(t *testing.T) {
	seeds := soak.Size(uint64(600), 3000)
	for seed := range seeds {
		g := &gangHistory{Rand: rand.New(rand.NewPCG(seed, 1)), numCopies: 1}
		g.copies = make([]Copies, 1+g.IntN(12))
		numNodes := 1 + g.IntN(6)
		node := func() string { return fmt.Sprint("node-", g.IntN(numNodes)) }
		g.add(node())
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			for range 30 {
				switch g.IntN(8) {
				case 0, 1:
					if len(g.servers) < 7 {
						g.add(node())
					}
				case 2:
					if len(g.servers) > 1 {
						index := g.IntN(len(g.servers))
						g.servers = slices.Delete(slices.Clone(g.servers), index, index+1)
					}
				case 3:
					g.servers[g.IntN(len(g.servers))].Leaving = true
				case 4:
					g.numCopies = 1 + g.IntN(3)
				case 5:
					g.settle(t)
					g.checkConverged(t)
				default:
					g.completeJoin()
				}
				g.advance(t)
			}
			g.settle(t)
			g.checkConverged(t)
		})
	}
}

func TestScaleUpMovesMinimalCopies(t *testing.T) {
	g := &gangHistory{Rand: rand.New(rand.NewPCG(1, 1)), copies: make([]Copies, 16), numCopies: 1}
	g.add("a")
	g.add("b")
	g.settle(t)
	g.add("c")
	g.add("d")
	moves := 0
	for {
		changed := g.advance(t)
		if !g.completeJoin() {
			if !changed {
				break
			}
			continue
		}
		moves++
	}
	g.checkConverged(t)
	if moves != 8 {
		t.Errorf("%d copies moved to give 8 of 16 partitions to two new servers", moves)
	}
}

func TestFailoverSpreadsPrimariesEvenly(t *testing.T) {
	g := &gangHistory{Rand: rand.New(rand.NewPCG(1, 1)), copies: make([]Copies, 12), numCopies: 2}
	for _, node := range []string{"a", "b", "c", "d"} {
		g.add(node)
	}
	g.settle(t)
	g.servers = g.servers[1:]
	g.advance(t)
	leads := make(map[string]int)
	for _, c := range g.copies {
		leads[c.Listed[0]]++
	}
	if want := map[string]int{"ps-2": 4, "ps-3": 4, "ps-4": 4}; !reflect.DeepEqual(leads, want) {
		t.Errorf("primaries after losing one of four servers: got %v, want %v", leads, want)
	}
}

func TestFullServerGetsNoNewCopies(t *testing.T) {
	servers := []Server{{Task: "a", Node: "1"}, {Task: "b", Node: "2", Full: true}}
	now := []Copies{{Listed: []string{"a"}}, {Listed: []string{"b"}}}
	want := []Copies{{Listed: []string{"a"}}, {Listed: []string{"b"}, Joining: "a"}}
	if got := Arrange(now, servers, 2); !reflect.DeepEqual(got, want) {
		t.Errorf("copies %+v, want %+v", got, want)
	}
}

func TestDefaultIsTwoCopiesAcrossNodes(t *testing.T) {
	oneNode := []Server{{Task: "a", Node: "1"}, {Task: "b", Node: "1"}}
	twoNodes := append(slices.Clone(oneNode), Server{Task: "c", Node: "2"})
	for _, c := range []struct {
		setting int
		servers []Server
		want    int
	}{{0, oneNode, 1}, {0, twoNodes, 2}, {0, nil, 1}, {1, twoNodes, 1}, {2, oneNode, 2}, {3, oneNode, 2}, {3, twoNodes, 3}} {
		if got := DesiredCopies(c.setting, c.servers); got != c.want {
			t.Errorf("copies: %d on %d servers means %d, want %d", c.setting, len(c.servers), got, c.want)
		}
	}
}

// With equal nodes, every server starts with the same number of primaries, and with the same number of backups.
func TestInitialCopiesAreBalanced(t *testing.T) {
	for numNodes := 2; numNodes <= 6; numNodes++ {
		for _, c := range []struct{ perNode, perServer, copies int }{{1, 2, 2}, {2, 2, 2}, {1, 3, 2}, {2, 3, 2}, {3, 4, 2}, {1, 3, 3}, {2, 3, 3}} {
			g := new(gangHistory)
			for i := range numNodes * c.perNode {
				g.add(fmt.Sprint("n", i/c.perNode))
			}
			numCopies := min(c.copies, numNodes)
			copies := Arrange(make([]Copies, c.perServer*len(g.servers)), g.servers, numCopies)
			BalanceBackups(copies, g.servers)
			primaries, backups := make(map[string]int), make(map[string]int)
			for _, list := range copies {
				primaries[list.Primary()]++
				nodes := map[string]bool{g.server(list.Primary()).Node: true}
				for _, task := range list.Listed[1:] {
					backups[task]++
					nodes[g.server(task).Node] = true
				}
				if len(nodes) != numCopies {
					t.Errorf("%d nodes, %+v: copies %v share a node", numNodes, c, list.Listed)
				}
			}
			if slices.ContainsFunc(g.servers, func(s Server) bool {
				return primaries[s.Task] != c.perServer || backups[s.Task] != c.perServer*(numCopies-1)
			}) {
				t.Errorf("%d nodes, %+v: primaries %v, backups %v", numNodes, c, primaries, backups)
			}
		}
	}
}

func TestCopiesConvergeToDistinctZones(t *testing.T) {
	for seed := range uint64(300) {
		g := &gangHistory{Rand: rand.New(rand.NewPCG(seed, 2)), copies: make([]Copies, 8)}
		g.numCopies = 2 + g.IntN(3)
		zones := make(map[string]bool)
		for range 8 {
			zone := fmt.Sprint(g.IntN(3))
			g.add(fmt.Sprint(zone, "-", g.IntN(3)))
			g.servers[len(g.servers)-1].Zone, zones[zone] = zone, true
			g.settle(t)
			for _, c := range g.copies {
				used := make(map[string]bool)
				for _, task := range c.Listed {
					used[g.server(task).Zone] = true
				}
				if len(used) < min(len(zones), g.numCopies) {
					t.Fatalf("seed %d: a partition has its %d copies on %v of %+v", seed, g.numCopies, c.Listed, g.servers)
				}
			}
		}
	}
}

func TestSpareNodesTakeMorePartitions(t *testing.T) {
	workers := []string{"a", "b", "c", "d"}
	for _, c := range []struct {
		nodes      string
		partitions int
		want       []int
	}{
		{"abcd", 8, []int{2, 2, 2, 2}},
		{"abcdw", 18, []int{3, 3, 3, 3, 6}},
		{"abcdwx", 20, []int{2, 2, 2, 2, 6, 6}},
		{"abcdwxyz", 8, []int{0, 0, 0, 0, 2, 2, 2, 2}},
		{"aaaaaaaw", 8, []int{1, 1, 1, 1, 1, 1, 0, 2}}, // The spare server has no memory for more.
	} {
		var servers []Server
		for i, node := range c.nodes {
			servers = append(servers, Server{Task: fmt.Sprint(i), Node: string(node)})
		}
		even := Arrange(make([]Copies, c.partitions), servers, 1)
		FavorSpareNodes(servers, workers, c.partitions)
		for name, copies := range map[string][]Copies{"from the start": make([]Copies, c.partitions), "after moves": even} {
			for range 2 * c.partitions {
				copies = Arrange(copies, servers, 1)
				for i := range copies {
					if joining := copies[i].Joining; joining != "" {
						copies[i].Listed, copies[i].Joining = append(copies[i].Listed, joining), ""
					}
				}
			}
			got := make([]int, len(servers))
			for _, list := range copies {
				got[slices.IndexFunc(servers, func(s Server) bool { return slices.Equal(list.Listed, []string{s.Task}) })]++
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s, %s: the servers hold %v partitions, want %v", c.nodes, name, got, c.want)
			}
		}
	}
}
