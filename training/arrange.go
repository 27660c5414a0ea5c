package training

import (
	"cmp"
	"slices"
)

// Server is a parameter server process that can store copies of partitions.
type Server struct {
	Task, Node string
	// Zone is the failure domain of the node. It is equal for all servers unless they are spread over a label.
	Zone string
	// Leaving means that the server exits as soon as no partition depends on it.
	Leaving bool
	// Full means that the server has no memory for additional copies.
	Full bool
	// Share is the number of partitions that the server should hold; see FavorSpareNodes. If all shares are 0, they are equal.
	Share int
}

// FavorSpareNodes sets the servers' shares for a job with one copy, if some servers are on nodes without workers. Such a
// node sends no gradients of its own, so its link has capacity for more partitions (after BytePS, OSDI 2020). No server
// gets more than twice an even share. workerNodes has the distinct nodes of the workers.
func FavorSpareNodes(servers []Server, workerNodes []string, partitions int) {
	n, staying := len(workerNodes), slices.DeleteFunc(slices.Clone(servers), func(s Server) bool { return s.Leaving })
	hasWorkers := make(map[string]bool, n)
	for _, node := range workerNodes {
		hasWorkers[node] = true
	}
	if n < 3 || !slices.ContainsFunc(staying, func(s Server) bool { return !hasWorkers[s.Node] }) { // Two nodes send as much either way.
		return
	}
	onNode := make(map[string]int)
	limit := 2 * ((partitions + len(staying) - 1) / len(staying))
	cost := func(s *Server) []int { // If s gets one more partition: the partitions that cross its link each way. Its share breaks ties.
		held := onNode[s.Node] + 1
		if hasWorkers[s.Node] {
			return []int{partitions - held + (n-1)*held, s.Share}
		}
		return []int{n * (onNode[s.Node] + 1), s.Share}
	}
	for range partitions {
		var best *Server
		for i := range servers {
			if s := &servers[i]; !s.Leaving && s.Share < limit && (best == nil || slices.Compare(cost(s), cost(best)) < 0) {
				best = s
			}
		}
		best.Share++
		onNode[best.Node]++
	}
}

// DesiredCopies returns the replication factor for the given servers. setting is the configured value; 0 selects two
// copies if the servers span several nodes, so that a node failure loses no state.
func DesiredCopies(setting int, servers []Server) int {
	if setting > 0 {
		return min(setting, max(len(servers), 1))
	}
	for _, server := range servers {
		if server.Node != servers[0].Node {
			return 2
		}
	}
	return 1
}

// Arrange returns the next copy lists of all partitions: one step from current toward numCopies copies, on
// distinct zones and nodes, and balanced. Copies on servers that are not in servers are lost. The result equals
// current when placement has converged. Fences are copied from current, even for lists that changed.
//
// If any partition has no listed copy left, the state of the others is unusable too. All partitions then start over,
// with all their copies listed immediately.
func Arrange(current []Copies, servers []Server, numCopies int) []Copies {
	if len(servers) == 0 {
		return slices.Repeat([]Copies{{}}, len(current))
	}
	a := newArrangement(current, servers, numCopies)
	if slices.ContainsFunc(a.partitions, func(p placement) bool { return len(p.listed) == 0 }) {
		a.placeInitial()
	} else {
		a.removeSurplus()
		a.addMissing()
		a.balanceCopies()
	}
	a.balancePrimaries()
	next := slices.Clone(current)
	for i, p := range a.partitions {
		next[i].Listed = make([]string, len(p.listed))
		next[i].Joining = ""
		for k, s := range p.listed {
			next[i].Listed[k] = servers[s].Task
		}
		if p.joining != none {
			next[i].Joining = servers[p.joining].Task
		}
	}
	return next
}

// BalanceBackups evens out the copy lists after Arrange has placed all partitions from scratch. The copies hold no data
// yet, so a backup can change its server at once. Primaries stay, and no partition ends up on fewer nodes.
func BalanceBackups(copies []Copies, servers []Server) {
	a := newArrangement(copies, servers, 0)
	for moved := true; moved; {
		moved = false
		for i, p := range a.partitions {
			for k := 1; k < len(p.listed); k++ {
				from := p.listed[k]
				if to := a.candidate(slices.Delete(slices.Clone(p.listed), k, k+1), from); to != none && a.load[from]-a.load[to] >= 2 {
					p.listed[k] = to
					copies[i].Listed[k] = servers[to].Task
					moved = true
					a.load[from]--
					a.load[to]++
				}
			}
		}
	}
}

// Interleave reorders the copy lists after Arrange has placed all partitions from scratch, so that neighboring partitions
// have different primaries. A backward pass finishes neighbors together (C8), and their pushes then use all links.
func Interleave(copies []Copies) {
	turns := make(map[string]int)
	rounds := make([][]Copies, len(copies))
	for _, c := range copies {
		rounds[turns[c.Primary()]] = append(rounds[turns[c.Primary()]], c)
		turns[c.Primary()]++
	}
	copy(copies, slices.Concat(rounds...))
}

// Inherit promotes the joining copy of each partition that has lost all listed copies. Only that copy can determine
// whether it is in sync (B9). If some partition has no copy at all, Inherit returns the copy lists unchanged, and all
// partitions start over.
func Inherit(now []Copies, servers []Server) []Copies {
	alive := func(task string) bool {
		return slices.ContainsFunc(servers, func(s Server) bool { return s.Task == task })
	}
	next := slices.Clone(now)
	for i, c := range now {
		if slices.ContainsFunc(c.Listed, alive) {
			continue
		}
		if !alive(c.Joining) {
			return now
		}
		next[i] = Copies{Fence: c.Fence, Listed: []string{c.Joining}, Inherited: c.Fence}
	}
	return next
}

// Same reports whether two copy lists name the same tasks, ignoring fences.
func (c *Copies) Same(other *Copies) bool {
	return c.Joining == other.Joining && slices.Equal(c.Listed, other.Listed)
}

// arrangement is the working state of Arrange. It identifies servers by index.
type arrangement struct {
	servers    []Server
	numCopies  int
	partitions []placement
	// For each server, load counts the copies that it has or will have beyond its share, and primaries counts the
	// partitions that it leads.
	load, primaries []int
}

// placement is the copy list of one partition, as server indices.
type placement struct {
	listed  []int
	joining int
}

const none = -1

func newArrangement(now []Copies, servers []Server, numCopies int) *arrangement {
	a := &arrangement{servers: slices.Clone(servers), load: make([]int, len(servers)), primaries: make([]int, len(servers))}
	index := make(map[string]int, len(servers))
	staying := 0
	for i, server := range servers {
		index[server.Task] = i
		a.load[i] = -server.Share
		if !server.Leaving {
			staying++
		}
	}
	if staying == 0 { // No server could take over, so none can leave.
		staying = len(servers)
		for i := range a.servers {
			a.servers[i].Leaving = false
		}
	}
	a.numCopies = max(min(numCopies, staying), 1)
	for _, copies := range now {
		p := placement{joining: none}
		for _, task := range copies.Listed {
			if s, alive := index[task]; alive {
				p.listed = append(p.listed, s)
				a.load[s]++
			}
		}
		if s, alive := index[copies.Joining]; alive && !a.servers[s].Leaving {
			p.joining = s
			a.load[s]++
		}
		a.partitions = append(a.partitions, p)
	}
	return a
}

// placeInitial places all copies from scratch. Adjacent partitions share a primary, and the backups of each server's
// partitions are spread over the other servers.
func (a *arrangement) placeInitial() {
	var staying, shares []int
	for s, server := range a.servers {
		a.load[s] = -server.Share
		if !server.Leaving {
			staying, shares = append(staying, s), append(shares, slices.Repeat([]int{s}, server.Share)...)
		}
	}
	if len(shares) > 0 {
		staying = shares
	}
	for i := range a.partitions {
		s := staying[i*len(staying)/len(a.partitions)]
		a.partitions[i] = placement{listed: []int{s}, joining: none}
		a.load[s]++
	}
	for range a.numCopies - 1 {
		for i := range a.partitions {
			p := &a.partitions[i]
			if s := a.candidate(p.listed, p.listed[0]); s != none {
				p.listed = append(p.listed, s)
				a.load[s]++
			}
		}
	}
}

// candidate returns the best server for one more copy of a partition that is stored on existing. It prefers a different
// zone, then a different node, then a low load, then the next index after the given one. It returns none if every server
// has a copy, is leaving or is full.
func (a *arrangement) candidate(existing []int, after int) int {
	best, bestCost := none, [2]int{}
	for step := range a.servers {
		s := (after + 1 + step) % len(a.servers)
		if a.servers[s].Leaving || a.servers[s].Full || slices.Contains(existing, s) {
			continue
		}
		cost := [2]int{a.colocated(s, existing), a.load[s]}
		if best == none || slices.Compare(cost[:], bestCost[:]) < 0 {
			best, bestCost = s, cost
		}
	}
	return best
}

// colocated scores how closely s is colocated with the other servers in among. One server in the same zone outweighs any
// number of servers on the same node.
func (a *arrangement) colocated(s int, among []int) int {
	shared := a.sharing(s, among)
	return shared[0]*len(a.servers) + shared[1]
}

// sharing counts the other servers in among that are in the same zone as s, and those on the same node.
func (a *arrangement) sharing(s int, among []int) (n [2]int) {
	for _, other := range among {
		if other != s && a.servers[other].Zone == a.servers[s].Zone {
			n[0]++
		}
		if other != s && a.servers[other].Node == a.servers[s].Node {
			n[1]++
		}
	}
	return n
}

// separates reports whether a listed copy shares its zone or node with another copy, and moving it to s would separate
// the two.
func (a *arrangement) separates(s int, listed []int) bool {
	own := a.sharing(s, listed)
	return slices.ContainsFunc(listed, func(t int) bool {
		shared := a.sharing(t, listed)
		isApart := (shared[0] > 0 && own[0] == 0) || (shared[1] > 0 && own[1] == 0)
		return isApart && a.colocated(s, listed)-a.colocated(s, []int{t}) < a.colocated(t, listed)
	})
}

// removeSurplus unlists copies in excess of the wanted number. It then discounts from load the copies that will become
// surplus when pending joins complete.
func (a *arrangement) removeSurplus() {
	for i := range a.partitions {
		p := &a.partitions[i]
		for p.joining == none && len(p.listed) > a.numCopies {
			worst := a.firstToRemove(p.listed)
			p.listed = slices.DeleteFunc(p.listed, func(s int) bool { return s == worst })
			a.load[worst]--
		}
	}
	for _, p := range a.partitions {
		if p.joining != none && len(p.listed) >= a.numCopies {
			a.load[a.firstToRemove(append(slices.Clone(p.listed), p.joining))]--
		}
	}
}

// firstToRemove returns the server whose copy is least valuable: a leaving server, then one that shares a zone or node with
// another copy, then the most loaded one.
func (a *arrangement) firstToRemove(listed []int) int {
	return slices.MaxFunc(listed, func(s, t int) int {
		return cmp.Or(
			compareBool(a.servers[s].Leaving, a.servers[t].Leaving),
			cmp.Compare(a.colocated(s, listed), a.colocated(t, listed)),
			cmp.Compare(a.load[s], a.load[t]),
			cmp.Compare(slices.Index(listed, s), slices.Index(listed, t)),
		)
	})
}

// numStaying counts the listed servers that are not leaving.
func (a *arrangement) numStaying(listed []int) (n int) {
	for _, s := range listed {
		if !a.servers[s].Leaving {
			n++
		}
	}
	return n
}

// addMissing starts a join for each partition that has too few copies on staying servers, or that has two on one node
// or in one zone although another is available.
func (a *arrangement) addMissing() {
	for i := range a.partitions {
		p := &a.partitions[i]
		if p.joining != none {
			continue
		}
		s := a.candidate(p.listed, p.listed[0])
		if s == none {
			continue
		}
		underReplicated := a.numStaying(p.listed) < a.numCopies
		if underReplicated || a.separates(s, p.listed) {
			p.joining = s
			a.load[s]++
		}
	}
}

// balanceCopies moves copies from more loaded to less loaded servers, starting with the most loaded. The old copy is
// removed only after the new one is listed.
func (a *arrangement) balanceCopies() {
	for maxLoad := slices.Max(a.load); maxLoad >= slices.Min(a.load)+2; maxLoad-- {
		for i := range a.partitions {
			if p := &a.partitions[i]; p.joining == none && len(p.listed) == a.numCopies {
				a.move(p, maxLoad)
			}
		}
	}
}

// move starts a join that will replace a copy on a server with a load of at least minLoad.
func (a *arrangement) move(p *placement, minLoad int) {
	from := slices.MaxFunc(p.listed, func(s, t int) int { return cmp.Compare(a.load[s], a.load[t]) })
	if a.load[from] < minLoad {
		return
	}
	others := slices.DeleteFunc(slices.Clone(p.listed), func(s int) bool { return s == from })
	for to, server := range a.servers {
		if server.Leaving || server.Full || slices.Contains(p.listed, to) || a.load[from]-a.load[to] < 2 ||
			a.colocated(to, others) > a.colocated(from, others) {
			continue
		}
		if p.joining == none || a.load[to] < a.load[p.joining] {
			p.joining = to
		}
	}
	if p.joining != none {
		a.load[from]--
		a.load[p.joining]++
	}
}

// balancePrimaries keeps each live primary unless a backup's server leads at least two partitions fewer.
func (a *arrangement) balancePrimaries() {
	for _, p := range a.partitions {
		a.primaries[p.listed[0]]++
	}
	for _, p := range a.partitions {
		primary := p.listed[0]
		best := 0
		for k, s := range p.listed {
			if !a.servers[s].Leaving && a.primaries[s] < a.primaries[p.listed[best]] {
				best = k
			}
		}
		if s := p.listed[best]; a.primaries[primary]-a.primaries[s] >= 2 {
			p.listed[0] = s
			p.listed[best] = primary
			a.primaries[primary]--
			a.primaries[s]++
		}
	}
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
