package schedule

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// gangNode is a node of a training job whose processes are being redistributed.
type gangNode struct {
	node  int32
	avail Resources
	// packed and dealt count the processes of each group of the shape, before and after the redistribution.
	packed, dealt [2]int64
}

// balance redistributes the workers and parameter servers of a new training job over the nodes that fit chose, so that
// each role is spread as evenly as avail allows. A node's link carries the traffic of its workers and servers in opposite
// directions, so separating the roles would leave half of every link idle. Other kinds of gangs keep their bindings, as
// do jobs for which no other distribution fits.
func (f *cluster) balance(s *shape, bindings []binding, avail func(int32) Resources, prefer preference) []binding {
	servers := slices.IndexFunc(s.groups, func(g group) bool { return g.role == weirv1.Role_ROLE_PS })
	if len(bindings) == 0 || len(s.groups) != 2 || servers < 0 || s.wholeNodes || s.perNode > 0 || len(prefer.peers) > 0 {
		return bindings
	}
	var nodes []gangNode
	position := make(map[int32]int)
	placed, mostServers := int64(0), int64(0)
	for _, b := range bindings {
		if node := &f.nodes[b.node]; node.Record.GetEngine() != "" || node.Record.GetLargest() != nil || slices.Contains(prefer.avoid, node.Name) {
			return bindings // The node represents many machines, or is a last resort.
		}
		if _, known := position[b.node]; !known {
			position[b.node] = len(nodes)
			nodes = append(nodes, gangNode{node: b.node, avail: avail(b.node)})
		}
		n := &nodes[position[b.node]]
		n.packed[min(placed/s.groups[0].count, 1)] += b.count
		placed = placed + b.count
		mostServers = max(mostServers, n.packed[servers])
	}
	// Servers go first, because their spread also protects the copies of partitions. Their spread never gets worse.
	for _, first := range []int{servers, 1 - servers} {
		next := slices.Clone(nodes)
		if f.deal(s, first, next) && f.deal(s, 1-first, next) && !slices.ContainsFunc(next, func(n gangNode) bool { return n.dealt[servers] > mostServers }) {
			return bindingsOf(s, next)
		}
	}
	return bindings
}

// deal assigns each process of group i to the node that has the fewest of them, and reports whether all fit. Ties go to
// the node that fit chose, then to the one with fewer processes. Processes with devices stay on the nodes that fit chose
// for them, which keeps the devices of the other nodes together. Processes that are spread over a label do not move.
func (f *cluster) deal(s *shape, i int, nodes []gangNode) bool {
	g := &s.groups[i]
	var open []candidate
	rank := func(n *gangNode) [numRanks]int64 {
		return [numRanks]int64{n.dealt[i], -min(max(n.packed[i]-n.dealt[i], 0), 1), n.dealt[1-i]}
	}
	for k := range nodes {
		count := f.fitCount(s, g, nodes[k].node, nodes[k].avail)
		if g.spread != "" {
			count = min(count, nodes[k].packed[i])
		}
		if count > 0 && (nodes[k].packed[i] > 0 || !g.perProcess.hasDevices()) {
			open = append(open, candidate{rank: rank(&nodes[k]), node: int32(k), count: count})
		}
	}
	best := newHeap(open, isBetter)
	for range g.count {
		if len(best.items) == 0 {
			return false
		}
		c := best.top()
		n := &nodes[c.node]
		n.dealt[i]++
		n.avail = n.avail.Minus(g.perProcess)
		c.rank, c.count = rank(n), c.count-1
		if c.count == 0 {
			best.pop()
		} else {
			best.fix()
		}
	}
	return true
}

// bindingsOf assigns consecutive slots to the processes of a group that share a node. Replicas and primaries are divided
// in slot order, so they too end up spread evenly over the nodes.
func bindingsOf(s *shape, nodes []gangNode) (bindings []binding) {
	for i, g := range s.groups {
		for _, n := range nodes {
			if count := n.dealt[i]; count > 0 {
				bindings = append(bindings, binding{n.node, count, Resources{}.plusTimes(g.perProcess, count)})
			}
		}
	}
	return bindings
}
