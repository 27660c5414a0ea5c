package dataloader

import (
	"slices"
	"sort"
	"sync"
)

// Groups indexes the records of a table by one category, such as the user. A ranking model can only compare records of
// a group that are in the same batch, so an epoch shuffles whole groups. Within a group, records keep their file order.
// Groups is safe for concurrent use.
type Groups struct {
	records []uint32 // concatenated groups, ordered by their first record
	starts  []uint32 // offset of each group in records, followed by len(records)

	mu     sync.Mutex     // guards epochs
	epochs [2]*groupOrder // the two most recent orders, because workers prefetch the next step, which may be in the next epoch
}

// groupOrder is the order of the groups in an epoch.
type groupOrder struct {
	plan   Plan
	epoch  int
	groups permutation
	ends   []uint32 // cumulative record counts of the groups in this order
}

// GroupBy groups the records by a category, which must have exactly one value per record. The category -1 stands for
// model.Schema.Group.
func (t *Table) GroupBy(category int) *Groups {
	var roles numbering[uint64]
	if category < 0 {
		for _, key := range t.groups {
			roles.add(key)
		}
	}
	valueOf := func(record int) uint32 {
		if category < 0 {
			return uint32(roles.numbers[record])
		}
		i := record*t.numCategories + category
		if t.bagOffsets != nil {
			i = int(t.bagOffsets[i])
		}
		return t.categories[i]
	}
	// Groups are numbered in the order of their first records.
	const unseen = ^uint32(0)
	groupIDs := slices.Repeat([]uint32{unseen}, max(len(t.keys), len(roles.known)))
	var sizes []uint32
	for r := range t.records {
		groupID := &groupIDs[valueOf(r)]
		if *groupID == unseen {
			*groupID = uint32(len(sizes))
			sizes = append(sizes, 0)
		}
		sizes[*groupID]++
	}
	g := &Groups{records: make([]uint32, t.records), starts: make([]uint32, len(sizes)+1)}
	for i, size := range sizes {
		g.starts[i+1] = g.starts[i] + size
	}
	next := slices.Clone(g.starts)
	for r := range t.records {
		groupID := groupIDs[valueOf(r)]
		g.records[next[groupID]] = uint32(r)
		next[groupID]++
	}
	return g
}

// Draw is like Plan.Draw, but keeps groups contiguous. Each epoch permutes the groups, unless p.InOrder is set.
func (g *Groups) Draw(p Plan, dst []int, t uint64, replica int) []int {
	return p.Skips.without(g.draw(p, dst, t, replica), t)
}

func (g *Groups) draw(p Plan, dst []int, t uint64, replica int) []int {
	dst = dst[:0]
	from, to := p.replicaRange(t, replica)
	if p.InOrder {
		for _, record := range g.records[from:to] {
			dst = append(dst, int(record))
		}
		return dst
	}
	o := g.order(p, p.Epoch(t))
	for i := sort.Search(len(o.ends), func(i int) bool { return int(o.ends[i]) > from }); from < to; i++ {
		group := o.groups.at(i)
		last := min(int(o.ends[i]), to)
		end := int(g.starts[group+1]) - (int(o.ends[i]) - last)
		for _, record := range g.records[end-(last-from) : end] {
			dst = append(dst, int(record))
		}
		from = last
	}
	return dst
}

// order returns the group order of an epoch, from the cache if possible.
func (g *Groups) order(p Plan, epoch int) *groupOrder {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, o := range g.epochs {
		if o != nil && o.epoch == epoch && o.plan == p {
			return o
		}
	}
	n := len(g.starts) - 1
	o := &groupOrder{plan: p, epoch: epoch, groups: newPermutation(n, p.shuffleKey(uint64(epoch))), ends: make([]uint32, n)}
	end := uint32(0)
	for i := range n {
		group := o.groups.at(i)
		end += g.starts[group+1] - g.starts[group]
		o.ends[i] = end
	}
	g.epochs[0], g.epochs[1] = o, g.epochs[0]
	return o
}
