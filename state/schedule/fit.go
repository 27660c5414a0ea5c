package schedule

import (
	"cmp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// cluster holds the nodes and the allocations on them. Nodes are identified by their index in nodes.
type cluster struct {
	// nodes is sorted by name. It and each element of held are copy-on-write, so snapshots can share them.
	nodes        []Node
	allocsByNode [][]nodeAlloc
	// sameAsPrev[n] is set if nodes n and n-1 are ordinary machines with the same capacity.
	sameAsPrev []bool
	// free is the unallocated capacity of each node, and permanent is the part that Permanent allocations use.
	free, permanent []Resources

	// visits counts visits to nodes and allocations. It bounds a pass like a timeout would, but deterministically.
	visits int
	// candidates is a scratch buffer for fit.
	candidates []candidate
}

// nodeAlloc is the part of an allocation that is on one node.
type nodeAlloc struct {
	*alloc
	resources Resources
}

func newCluster(nodes []Node) *cluster {
	f := &cluster{
		nodes: slices.Clone(nodes), allocsByNode: make([][]nodeAlloc, len(nodes)),
		free: make([]Resources, len(nodes)), permanent: make([]Resources, len(nodes)),
	}
	slices.SortFunc(f.nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	for n := range f.nodes {
		f.free[n] = f.nodes[n].Capacity
		isPlainNode := func(n int) bool { return f.nodes[n].Record.GetEngine() == "" && f.nodes[n].Record.GetLargest() == nil }
		f.sameAsPrev = append(f.sameAsPrev, n > 0 && f.free[n] == f.free[n-1] && isPlainNode(n) && isPlainNode(n-1))
	}
	return f
}

// snapshot returns a copy that is unaffected by later changes to f.
func (f *cluster) snapshot() *cluster {
	return &cluster{
		nodes: f.nodes, sameAsPrev: f.sameAsPrev, allocsByNode: slices.Clone(f.allocsByNode), free: slices.Clone(f.free), permanent: slices.Clone(f.permanent),
	}
}

func (f *cluster) freeOn(n int32) Resources { return f.free[n] }

// emptyOn returns the capacity that is free on a node once all runs have finished.
func (f *cluster) emptyOn(n int32) Resources { return f.nodes[n].Capacity.Minus(f.permanent[n]) }

// fitCount returns how many processes of group g fit on node n if it has the given free resources.
func (f *cluster) fitCount(s *shape, g *group, n int32, avail Resources) int64 {
	count := avail.fitCount(g.perProcess, g.count)
	if count == 0 || (len(g.where) > 0 && !Matches(f.nodes[n].Record, g.where)) {
		return 0
	}
	if record := f.nodes[n].Record; record.GetEngine() != "" || record.GetLargest() != nil { // The node represents many machines.
		if s.wholeNodes || (record.Largest != nil && !FromProto(record.Largest).Covers(g.perProcess)) {
			return 0
		}
		return count
	}
	if s.wholeNodes && !avail.Covers(f.emptyOn(n)) {
		return 0
	}
	if s.perNode > 0 {
		return min(count, s.perNode)
	}
	return count
}

// binding assigns count processes of one group to a node. A gang's bindings are in largestFirst order.
type binding struct {
	node  int32
	count int64
	// total is the resources that these processes hold together.
	total Resources
}

// preference ranks the nodes on which a gang fits. The zero value expresses no preference.
type preference struct {
	// peers counts the processes of the gang's spread group, by role and node. It has a worker entry for each node in
	// Gang.Homes, even if the count is zero.
	peers map[Location]int
	share int64
	near  []string
	avoid []string
	// cost returns the cost of freeing resources for a process on node n. It outranks all other criteria.
	cost func(n int32, process Resources) int64
}

// candidate is a node on which count processes fit.
type candidate struct {
	rank  [numRanks]int64 // compared lexicographically; lower is better
	node  int32
	count int64
	// chosen counts the processes that choose has put on the node.
	chosen int64
}

// The criteria for ranking nodes, most significant first.
const (
	byCost = iota
	byAvoidance
	byZone
	byPeers
	byFitness
	byCount
	byGPUs
	byMemory
	byCPU
	numRanks
)

func isBetter(a, b *candidate) bool {
	for i := range a.rank {
		if a.rank[i] != b.rank[i] {
			return a.rank[i] < b.rank[i]
		}
	}
	return a.node < b.node
}

// enginePenalty is the number of replicas that share a node before one is placed on an engine, whose machines are only
// available for a limited time.
const enginePenalty = 1000

// fit places a gang of shape s on the given nodes. If the gang does not fit, it returns nil and the number of processes
// that did.
//
// Parameter servers and serving replicas are spread across nodes, so that one machine failure affects few of them. Other
// processes are bin-packed onto the fullest node that fits, which keeps whole nodes free. Workers prefer nodes that have
// their data, and the processes of a command use as few nodes as possible. Processes that need no devices avoid nodes
// with devices. Workers added to a running job are placed so that the job stays evenly spread over its nodes (QU10).
//
// The search is greedy, largest process first, and does not backtrack, so it can miss a valid placement.
func (f *cluster) fit(s *shape, nodes []int32, avail func(int32) Resources, prefer preference) (bindings []binding, placed int64) {
	var taken map[int32]binding // resources taken by earlier groups
	for i := range s.groups {
		g := &s.groups[i]
		candidates, total := f.candidates[:0], int64(0)
		// In a run of identical nodes with the same free resources, only the first g.count can be chosen, so the rest
		// are skipped.
		isSimple := i == 0 && !s.wholeNodes && prefer.cost == nil && len(prefer.peers) == 0 && len(prefer.near)+len(prefer.avoid) == 0 &&
			len(g.where) == 0 && g.spread == ""
		zonePeers := f.zonePeers(g, prefer.peers)
		last, lastAvail, inRow := int32(-2), Resources{}, int64(0)
		for _, n := range nodes {
			remaining := avail(n)
			if !remaining.Covers(g.perProcess) {
				continue
			}
			inRow++
			if !isSimple || n != last+1 || !f.sameAsPrev[n] || remaining != lastAvail {
				inRow, lastAvail = 1, remaining
			}
			last = n
			if inRow > g.count {
				continue
			}
			if i > 0 {
				remaining = remaining.Minus(taken[n].total)
			}
			count := f.fitCount(s, g, n, remaining)
			if i > 0 && s.perNode > 0 {
				count = min(count, s.perNode-taken[n].count)
			}
			if count <= 0 {
				continue
			}
			total += count
			c := f.rank(g, n, remaining, count, &prefer)
			if zonePeers != nil {
				c.rank[byZone] = zonePeers[Zone(f.nodes[n].Record, g.spread)]
			}
			if g.count > 1 || len(candidates) == 0 {
				candidates = append(candidates, c)
			} else if isBetter(&c, &candidates[0]) {
				candidates[0] = c
			}
			f.visits += 4
		}
		f.candidates, f.visits = candidates, f.visits+len(nodes)
		if total < g.count && i > 0 && prefer.share > 0 { // Packed workers may leave capacity for the servers.
			prefer.share = 0
			return f.fit(s, nodes, avail, prefer)
		}
		if total < g.count {
			return nil, placed + total
		}
		placed += g.count
		for _, b := range f.choose(g, candidates, &prefer) {
			if s.wholeNodes {
				b.total = f.emptyOn(b.node)
			}
			bindings = append(bindings, b)
			if i+1 < len(s.groups) {
				if taken == nil {
					taken = make(map[int32]binding)
				}
				taken[b.node] = binding{b.node, taken[b.node].count + b.count, taken[b.node].total.Plus(b.total)}
			}
		}
	}
	return bindings, placed
}

// zonePeers counts the placed processes of a group by the value of its spread label, or returns nil if the group has no
// spread label. Processes on unschedulable nodes are about to move, and do not count.
func (f *cluster) zonePeers(g *group, peers map[Location]int) map[string]int64 {
	if g.spread == "" {
		return nil
	}
	counts := make(map[string]int64)
	for n := range f.nodes {
		counts[Zone(f.nodes[n].Record, g.spread)] += int64(peers[Location{g.role, f.nodes[n].Name}])
	}
	f.visits += len(f.nodes)
	return counts
}

// evens reports whether the processes of g are additional workers for a running job.
func (p *preference) evens(g *group) bool { return p.share > 0 && g.role == weirv1.Role_ROLE_WORKER }

// workerRank ranks a node for one more worker. added is the number of workers that the gang has already put there. A node
// that is new to the job comes after the job's nodes that are below their share, and before the job's other nodes.
func (p *preference) workerRank(node string, added int64) int64 {
	peers, isHome := p.peers[Location{weirv1.Role_ROLE_WORKER, node}]
	if !isHome && added == 0 {
		return 2*p.share - 1
	}
	return 2 * (int64(peers) + added)
}

func (f *cluster) rank(g *group, n int32, avail Resources, count int64, prefer *preference) candidate {
	node := &f.nodes[n]
	c := candidate{node: n, count: count}
	c.rank[byMemory], c.rank[byCPU] = avail.MemoryBytes, avail.CPUMillis
	if prefer.cost != nil {
		c.rank[byCost] = prefer.cost(n, g.perProcess)
	}
	if i := slices.Index(prefer.avoid, node.Name); i >= 0 {
		c.rank[byAvoidance] = int64(len(prefer.avoid) - i)
	}
	if isSpreadRole(g.role) && len(prefer.peers) > 0 {
		c.rank[byPeers] = int64(prefer.peers[Location{g.role, node.Name}])
	} else if prefer.evens(g) {
		c.rank[byPeers] = prefer.workerRank(node.Name, 0)
	}
	switch {
	case g.perProcess.GPUs > 0:
		c.rank[byGPUs] = avail.GPUs
	case !g.perProcess.hasDevices() && node.Capacity.hasDevices():
		c.rank[byFitness] = 2 // leave its CPUs for processes that use its devices
	}
	switch g.role {
	case weirv1.Role_ROLE_SERVE:
		if node.Record.GetEngine() != "" {
			c.rank[byPeers] += enginePenalty // prefer nodes without a time limit
		}
	case weirv1.Role_ROLE_WORKER:
		if len(prefer.near) > 0 && !slices.Contains(prefer.near, node.Name) {
			c.rank[byFitness]++
		}
	case weirv1.Role_ROLE_COMMAND: // Its processes communicate heavily, so use few nodes.
		c.rank[byCount] = -count
	}
	return c
}

// choose assigns the processes of a group to the best candidates. Together, the candidates must fit the whole group.
func (f *cluster) choose(g *group, candidates []candidate, prefer *preference) (bindings []binding) {
	best := newHeap(candidates, isBetter)
	for remaining := g.count; remaining > 0; {
		if g.role == weirv1.Role_ROLE_COMMAND && best.top().count > remaining { // Put the remainder on the fullest node that fits it.
			for i := range best.items {
				best.items[i].rank[byCount] = -min(best.items[i].count, remaining)
			}
			best = newHeap(best.items, isBetter)
		}
		c := best.top()
		count := min(c.count, remaining)
		if isSpreadRole(g.role) || prefer.evens(g) {
			count = 1
		}
		bindings = append(bindings, binding{c.node, count, Resources{}.plusTimes(g.perProcess, count)})
		remaining -= count
		node := &f.nodes[c.node]
		c.chosen += count
		if prefer.evens(g) {
			c.rank[byPeers] = prefer.workerRank(node.Name, c.chosen)
		} else {
			c.rank[byPeers]++
		}
		c.rank[byMemory] -= g.perProcess.MemoryBytes
		c.count -= count
		if c.count == 0 {
			best.pop()
		} else {
			best.fix()
		}
		if g.spread != "" {
			zone := Zone(node.Record, g.spread)
			for i := range best.items {
				if other := &best.items[i]; Zone(f.nodes[other.node].Record, g.spread) == zone {
					other.rank[byZone] += count
				}
			}
			best, f.visits = newHeap(best.items, isBetter), f.visits+len(best.items)
		}
	}
	return bindings
}

func isSpreadRole(role weirv1.Role) bool {
	return role == weirv1.Role_ROLE_PS || role == weirv1.Role_ROLE_SERVE
}

// simulation tracks the resources that would be free on a set of nodes if some allocations were removed. It maintains a
// count of missing processes, so that most hopeless searches can be skipped.
type simulation struct {
	*cluster
	avail    []Resources // indexed by node; valid only for those in nodes
	included []bool

	shape   *shape
	nodes   []int32
	missing []int64 // per group, the processes that do not fit, ignoring other groups
}

func newSimulation(f *cluster) *simulation {
	return &simulation{cluster: f, avail: make([]Resources, len(f.nodes)), included: make([]bool, len(f.nodes))}
}

// reset starts a new simulation from the currently free resources of nodes.
func (v *simulation) reset(nodes []int32) {
	for _, n := range v.nodes {
		v.included[n] = false
	}
	v.nodes = nodes
	for _, n := range nodes {
		v.avail[n], v.included[n] = v.free[n], true
	}
}

// setShape sets the shape that the simulation tries to fit.
func (v *simulation) setShape(s *shape) {
	v.shape, v.missing = s, v.missing[:0]
	for i := range s.groups {
		missing := s.groups[i].count
		for _, n := range v.nodes {
			missing -= v.fitCount(s, &s.groups[i], n, v.avail[n])
		}
		v.missing = append(v.missing, missing)
		v.visits += len(v.nodes)
	}
}

// overlaps reports whether an allocation uses any of the simulated nodes.
func (v *simulation) overlaps(al *alloc) bool {
	return slices.ContainsFunc(al.nodes, func(n int32) bool { return n >= 0 && v.included[n] })
}

// add frees resources on node n, if it is part of the simulation.
func (v *simulation) add(n int32, r Resources) {
	if n < 0 || !v.included[n] {
		return
	}
	before := v.avail[n]
	v.avail[n] = before.Plus(r)
	for i := range v.shape.groups {
		g := &v.shape.groups[i]
		v.missing[i] -= v.fitCount(v.shape, g, n, v.avail[n]) - v.fitCount(v.shape, g, n, before)
	}
	v.visits += 4
}

// tryFit places the shape on the simulated free resources. It returns nil if the shape does not fit.
func (v *simulation) tryFit(prefer preference) []binding {
	if slices.Max(v.missing) > 0 {
		return nil
	}
	bindings, _ := v.fit(v.shape, v.nodes, func(n int32) Resources { return v.avail[n] }, prefer)
	return bindings
}
