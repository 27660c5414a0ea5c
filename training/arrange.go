package training

import (
	"cmp"
	"slices"
)

// Server is a process that can have copies of partitions.
type Server struct {
	Task, Node string
	// Leaving: it goes as soon as nothing depends on it.
	Leaving bool
	// Full: it has no memory for more copies than it has.
	Full bool
}

// CopiesWanted returns how many copies each partition has, as its servers are now. setting is what the training asks for; 0 means two where
// the servers are on several nodes, since the loss of one then takes nothing with it.
func CopiesWanted(setting int, servers []Server) int {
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

// Arrange returns the next copies of all partitions: one step from what they are now towards as many as wanted, on different nodes and evenly
// spread. Servers that are not named are lost, with all that they had. The result is equal to now when nothing is left to do; fences are
// those of now, also where copies have changed.
//
// Where a partition has no listed copy left, no state is left with which the others would agree. Then all partitions begin anew, and all their
// copies are listed at once.
func Arrange(now []Copies, servers []Server, wanted int) []Copies {
	if len(servers) == 0 {
		return slices.Repeat([]Copies{{}}, len(now))
	}
	a := newArrangement(now, servers, wanted)
	if slices.ContainsFunc(a.partitions, func(p arranged) bool { return len(p.listed) == 0 }) {
		a.begin()
	} else {
		a.release()
		a.fill()
		a.level()
	}
	a.lead()
	next := slices.Clone(now)
	for i, p := range a.partitions {
		next[i].Listed, next[i].Joining = make([]string, len(p.listed)), ""
		for k, s := range p.listed {
			next[i].Listed[k] = servers[s].Task
		}
		if p.joining != none {
			next[i].Joining = servers[p.joining].Task
		}
	}
	return next
}

// Inherit makes the joining copy the primary of each partition that has lost all listed ones. It may have everything, and only that copy knows
// (B9). If some partition has no copy at all, Inherit returns now: then all partitions begin anew.
func Inherit(now []Copies, servers []Server) []Copies {
	lives := func(task string) bool {
		return slices.ContainsFunc(servers, func(s Server) bool { return s.Task == task })
	}
	next := slices.Clone(now)
	for i, c := range now {
		if slices.ContainsFunc(c.Listed, lives) {
			continue
		}
		if !lives(c.Joining) {
			return now
		}
		next[i] = Copies{Fence: c.Fence, Listed: []string{c.Joining}, Inherited: c.Fence}
	}
	return next
}

// Same reports whether two partitions have the same copies, whatever their fences.
func (c *Copies) Same(other *Copies) bool {
	return c.Joining == other.Joining && slices.Equal(c.Listed, other.Listed)
}

// arrangement is what Arrange works on. Servers are named by their places.
type arrangement struct {
	servers    []Server
	wanted     int
	partitions []arranged
	// load is the number of copies that each server has or will have, leads that of partitions whose primary it is.
	load, leads []int
}

type arranged struct {
	listed  []int
	joining int
}

const none = -1

func newArrangement(now []Copies, servers []Server, wanted int) *arrangement {
	a := &arrangement{servers: slices.Clone(servers), load: make([]int, len(servers)), leads: make([]int, len(servers))}
	place := make(map[string]int, len(servers))
	staying := 0
	for i, server := range servers {
		place[server.Task] = i
		if !server.Leaving {
			staying++
		}
	}
	if staying == 0 { // There is nobody to whom they could leave anything.
		staying = len(servers)
		for i := range a.servers {
			a.servers[i].Leaving = false
		}
	}
	a.wanted = max(min(wanted, staying), 1)
	for _, copies := range now {
		p := arranged{joining: none}
		for _, task := range copies.Listed {
			if s, lives := place[task]; lives {
				p.listed = append(p.listed, s)
				a.load[s]++
			}
		}
		if s, lives := place[copies.Joining]; lives && !a.servers[s].Leaving {
			p.joining = s
			a.load[s]++
		}
		a.partitions = append(a.partitions, p)
	}
	return a
}

// begin gives all partitions their first copies: neighbouring ones have the same primary, and what one server has is spread over the others.
func (a *arrangement) begin() {
	var staying []int
	for s, server := range a.servers {
		a.load[s] = 0
		if !server.Leaving {
			staying = append(staying, s)
		}
	}
	for i := range a.partitions {
		s := staying[i*len(staying)/len(a.partitions)]
		a.partitions[i] = arranged{listed: []int{s}, joining: none}
		a.load[s]++
	}
	for range a.wanted - 1 {
		for i := range a.partitions {
			p := &a.partitions[i]
			if s := a.candidate(p.listed, p.listed[0]); s != none {
				p.listed = append(p.listed, s)
				a.load[s]++
			}
		}
	}
}

// candidate returns the server that is best for another copy beside others: on another node than they are, with few copies, and the next behind
// a place. It returns none if all have one, go, or lack memory.
func (a *arrangement) candidate(beside []int, behind int) int {
	best, bestCost := none, [2]int{}
	for step := range a.servers {
		s := (behind + 1 + step) % len(a.servers)
		if a.servers[s].Leaving || a.servers[s].Full || slices.Contains(beside, s) {
			continue
		}
		cost := [2]int{a.neighbours(s, beside), a.load[s]}
		if best == none || slices.Compare(cost[:], bestCost[:]) < 0 {
			best, bestCost = s, cost
		}
	}
	return best
}

// neighbours returns how many other servers among these are on the node of s.
func (a *arrangement) neighbours(s int, among []int) (n int) {
	for _, other := range among {
		if other != s && a.servers[other].Node == a.servers[s].Node {
			n++
		}
	}
	return n
}

// release takes copies off that are no longer needed, since enough others are listed. Then it notes whose copies go when others have joined.
func (a *arrangement) release() {
	for i := range a.partitions {
		p := &a.partitions[i]
		for p.joining == none && len(p.listed) > a.wanted {
			worst := a.dispensable(p.listed)
			p.listed = slices.DeleteFunc(p.listed, func(s int) bool { return s == worst })
			a.load[worst]--
		}
	}
	for _, p := range a.partitions {
		if p.joining != none && len(p.listed) >= a.wanted {
			a.load[a.dispensable(append(slices.Clone(p.listed), p.joining))]--
		}
	}
}

// dispensable returns whose copy goes first: that of a server that goes, then one beside another copy on its node, then that of the server
// that has most.
func (a *arrangement) dispensable(listed []int) int {
	return slices.MaxFunc(listed, func(s, t int) int {
		return cmp.Or(
			compareBool(a.servers[s].Leaving, a.servers[t].Leaving),
			cmp.Compare(a.neighbours(s, listed), a.neighbours(t, listed)),
			cmp.Compare(a.load[s], a.load[t]),
			cmp.Compare(slices.Index(listed, s), slices.Index(listed, t)),
		)
	})
}

// stay returns how many of some servers do not go.
func (a *arrangement) stay(listed []int) (n int) {
	for _, s := range listed {
		if !a.servers[s].Leaving {
			n++
		}
	}
	return n
}

// fill lets a copy join each partition that has too few which stay, or two on one node for no good reason.
func (a *arrangement) fill() {
	for i := range a.partitions {
		p := &a.partitions[i]
		if p.joining != none {
			continue
		}
		s := a.candidate(p.listed, p.listed[0])
		if s == none {
			continue
		}
		lacking := a.stay(p.listed) < a.wanted
		crowded := slices.ContainsFunc(p.listed, func(t int) bool { return a.neighbours(t, p.listed) > 0 }) && a.neighbours(s, p.listed) == 0
		if lacking || crowded {
			p.joining = s
			a.load[s]++
		}
	}
}

// level moves copies from servers with many to such with fewer, those with most first. The old copy goes when the new one is listed.
func (a *arrangement) level() {
	for most := slices.Max(a.load); most >= slices.Min(a.load)+2; most-- {
		for i := range a.partitions {
			if p := &a.partitions[i]; p.joining == none && len(p.listed) == a.wanted {
				a.move(p, most)
			}
		}
	}
}

// move lets a copy join that takes the place of one whose server has as many as most.
func (a *arrangement) move(p *arranged, most int) {
	from := slices.MaxFunc(p.listed, func(s, t int) int { return cmp.Compare(a.load[s], a.load[t]) })
	if a.load[from] < most {
		return
	}
	others := slices.DeleteFunc(slices.Clone(p.listed), func(s int) bool { return s == from })
	for to, server := range a.servers {
		if server.Leaving || server.Full || slices.Contains(p.listed, to) || a.load[from]-a.load[to] < 2 ||
			a.neighbours(to, others) > a.neighbours(from, others) {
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

// lead spreads the primaries. One that lives stays what it is, unless another copy's server has two fewer.
func (a *arrangement) lead() {
	for _, p := range a.partitions {
		a.leads[p.listed[0]]++
	}
	for _, p := range a.partitions {
		first := p.listed[0]
		best := 0
		for k, s := range p.listed {
			if !a.servers[s].Leaving && a.leads[s] < a.leads[p.listed[best]] {
				best = k
			}
		}
		if s := p.listed[best]; a.leads[first]-a.leads[s] >= 2 {
			p.listed[0], p.listed[best] = s, first
			a.leads[first]--
			a.leads[s]++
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
