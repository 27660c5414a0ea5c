package training

import (
	"math/bits"
	"slices"
)

// The nodes of the summation tree (C2) are the ranges whose length is a power of two and divides their start, cut off
// at the number of replicas. The more trailing zeros the bounds of a range have, the fewer subtrees it consists of.
//
// The state machine calls the functions of this file, so a change to their results needs a new log format.

// DivideReplicas returns the replicas of each worker, given the names of the workers' nodes. There must be at least one
// worker, and at least as many replicas. Each worker gets a contiguous range, and the ranges of one node are adjacent.
// No range is empty or longer than the longest of an even division. Within these limits, the ranges of nodes and then
// those of workers are aligned with the summation tree. The first worker gets replica 0.
func DivideReplicas(replicas int, nodes []string) [][]uint32 {
	var groups [][]int // the workers of each node
	position := make(map[string]int)
	for worker, node := range nodes {
		if _, known := position[node]; !known {
			position[node] = len(groups)
			groups = append(groups, nil)
		}
		groups[position[node]] = append(groups[position[node]], worker)
	}
	sizes := make([]int, len(groups))
	for i, group := range groups {
		sizes[i] = len(group)
	}
	// The k-th worker in the order of groups gets the replicas from bounds[k] to bounds[k+1]-1.
	bounds := alignedBounds([]int{0}, replicas, sizes, len(nodes), (replicas+len(nodes)-1)/len(nodes))
	even := make([]int, len(bounds))
	for k := range even {
		even[k] = k * replicas / len(nodes)
	}
	if slices.Compare(numPushes(even, sizes), numPushes(bounds, sizes)) < 0 { // The search is greedy, and loses in rare cases.
		bounds = even
	}
	owned := make([][]uint32, len(nodes))
	for k, worker := range slices.Concat(groups...) {
		for replica := bounds[k]; replica < bounds[k+1]; replica++ {
			owned[worker] = append(owned[worker], uint32(replica))
		}
	}
	return owned
}

// alignedBounds divides the replicas from the last of bounds to hi-1, and appends the end of each worker's range. sizes
// has the number of workers in each group, workers is their sum, and limit is the most replicas per worker. It cuts
// between two groups at the most aligned replica that leaves both sides a valid share, and recurses.
func alignedBounds(bounds []int, hi int, sizes []int, workers, limit int) []int {
	if workers == 1 {
		return append(bounds, hi)
	}
	if len(sizes) == 1 {
		sizes = slices.Repeat([]int{1}, workers)
	}
	var best struct {
		cost                    [2]int
		replica, group, workers int
	}
	lo, left := bounds[len(bounds)-1], 0
	for k := 1; k < len(sizes); k++ {
		left += sizes[k-1]
		right := workers - left
		cut := mostAligned(max(lo+left, hi-right*limit), min(lo+left*limit, hi-right))
		imbalance := (cut-lo)*right - (hi-cut)*left
		if cost := [2]int{-bits.TrailingZeros(uint(cut)), max(imbalance, -imbalance)}; k == 1 || slices.Compare(cost[:], best.cost[:]) < 0 {
			best.cost = cost
			best.replica = cut
			best.group = k
			best.workers = left
		}
	}
	bounds = alignedBounds(bounds, best.replica, sizes[:best.group], best.workers, limit)
	return alignedBounds(bounds, hi, sizes[best.group:], workers-best.workers, limit)
}

// numPushes returns the number of subtrees in the nodes' ranges, and the number of subtrees in the workers' ranges.
func numPushes(bounds, sizes []int) []int {
	count := func(lo, hi int) (n int) {
		if hi == bounds[len(bounds)-1] { // The last subtree may be cut off.
			hi = 1 << bits.Len(uint(hi-1))
		}
		for ; lo < min(hi, bounds[len(bounds)-1]); n++ {
			lo += 1 << min(bits.TrailingZeros(uint(lo)), bits.Len(uint(hi-lo))-1)
		}
		return n
	}
	byNodes, byWorkers, first := 0, 0, 0
	for _, size := range sizes {
		byNodes = byNodes + count(bounds[first], bounds[first+size])
		first = first + size
	}
	for k := range len(bounds) - 1 {
		byWorkers += count(bounds[k], bounds[k+1])
	}
	return []int{byNodes, byWorkers}
}

// mostAligned returns the number from first to last with the most trailing zeros. first must be positive.
func mostAligned(first, last int) int {
	shift := bits.Len(uint((first-1)^last)) - 1
	return last >> shift << shift
}

// AdoptReplicas assigns the replicas that no worker owns, and adds them to owned. owned has the replicas of each worker
// in ascending order, and nodes has the names of the workers' nodes. AdoptReplicas assigns whole subtrees, preferably on
// the node that has the preceding replica. The busiest worker ends up with no more replicas than if they were assigned
// one at a time.
func AdoptReplicas(replicas int, nodes []string, owned [][]uint32) {
	owners := slices.Repeat([]int{none}, replicas)
	limit := (replicas + len(nodes) - 1) / len(nodes)
	for worker, list := range owned {
		limit = max(limit, len(list))
		for _, replica := range list {
			owners[replica] = worker
		}
	}
	for lo := 0; lo < replicas; lo++ {
		if owners[lo] != none {
			continue
		}
		target := 0
		for worker := range owned {
			if len(owned[worker]) < len(owned[target]) {
				target = worker
			}
		}
		size := 1
		for lo%(2*size) == 0 && lo+2*size <= replicas && len(owned[target])+2*size <= limit && slices.Max(owners[lo:lo+2*size]) == none {
			size *= 2
		}
		for worker := range owned {
			if lo > 0 && nodes[worker] == nodes[owners[lo-1]] && nodes[worker] != nodes[target] && len(owned[worker])+size <= limit {
				target = worker
			}
		}
		for replica := lo; replica < lo+size; replica++ {
			owners[replica] = target
			owned[target] = append(owned[target], uint32(replica))
		}
		slices.Sort(owned[target])
	}
}

// LimitReplicas takes from each worker in limits the replicas beyond its limit, and gives them one by one to the other
// workers that have the fewest. Nothing else moves, because a replica that moves may restart a script. owned has the
// replicas of each worker in ascending order. It does nothing if every worker has a limit.
func LimitReplicas(owned [][]uint32, limits map[int]int) {
	var surplus []uint32
	var helpers []int
	for worker := range owned {
		if _, isLimited := limits[worker]; !isLimited {
			helpers = append(helpers, worker)
		}
	}
	for worker, replicas := range owned {
		if limit, isLimited := limits[worker]; isLimited && limit < len(replicas) && len(helpers) > 0 {
			surplus = append(surplus, replicas[limit:]...)
			owned[worker] = replicas[:limit]
		}
	}
	for _, replica := range surplus {
		helper := slices.MinFunc(helpers, func(a, b int) int { return len(owned[a]) - len(owned[b]) })
		at, _ := slices.BinarySearch(owned[helper], replica)
		owned[helper] = slices.Insert(owned[helper], at, replica)
	}
}
