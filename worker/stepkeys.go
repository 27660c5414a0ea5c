package worker

import (
	"math/bits"
	"slices"

	"github.com/weir-ml/weir/model/sparse"
)

// maxIndexedKeys is the number of keys up to which a prefetcher has scratch space for every key of the dataset. That is
// faster than sorting, but its memory and its time per step grow with the keys.
const maxIndexedKeys = 1 << 22

// keyNumbering finds the keys of one training step.
type keyNumbering interface {
	// renumber returns the keys that the next batches of the replicas use, in ascending order, and replaces the batches'
	// categories by indices into them.
	renumber(replicas []*replica) []uint64
}

// stepKeys narrows the keys of a dataset to the keys of one training step.
type stepKeys struct {
	dataset []uint64 // ascending
	ids     []uint32 // indices into dataset that the step uses, ascending
	keys    []uint64 // their keys

	uses       []uint64 // id<<32 | position in categories
	categories []uint32 // the categories of all replicas
}

func (s *stepKeys) renumber(replicas []*replica) []uint64 {
	s.uses = s.uses[:0]
	for _, r := range replicas {
		for _, id := range r.next.batch.Categories {
			s.uses = append(s.uses, uint64(id)<<32|uint64(len(s.uses)))
		}
	}
	slices.Sort(s.uses)
	s.ids, s.categories = s.ids[:0], sparse.Resize(s.categories, len(s.uses))
	for _, use := range s.uses {
		if id := uint32(use >> 32); len(s.ids) == 0 || id != s.ids[len(s.ids)-1] {
			s.ids = append(s.ids, id)
		}
		s.categories[uint32(use)] = uint32(len(s.ids) - 1)
	}
	s.keys = sparse.Resize(s.keys, len(s.ids))
	rest := s.categories
	for _, r := range replicas {
		ids := r.next.batch.Categories
		r.next.batch.Categories, rest = rest[:len(ids)], rest[len(ids):]
		hasKeys := len(r.next.keys) == len(ids) // They are absent for sampled items, and do not match truncated lists.
		for i, index := range r.next.batch.Categories {
			if hasKeys {
				s.keys[index] = r.next.keys[i]
			} else {
				s.keys[index] = s.dataset[ids[i]]
			}
		}
	}
	return s.keys
}

// blockKeys numbers the keys of batches whose categories are indices into their own keys. It first removes most repetitions
// with a table that tolerates collisions, and then sorts the rest. No pass has a branch that depends on a key, or a load that
// may depend on an earlier store, so their cache misses overlap.
type blockKeys struct {
	all []uint64 // the key of each reference
	// last has, by the low bits of a key, the last reference that has them. That is usually one to the most frequent key.
	last []uint32
	// leaders has for each reference one with the same key that is its own leader. After sorting, ranks has the index of a leader's key.
	leaders, ranks []uint32
	keys           []uint64 // of the leaders
	order          []uint32 // parallel to keys: the leaders
}

func (s *blockKeys) renumber(replicas []*replica) []uint64 {
	s.all = s.all[:0]
	for _, r := range replicas {
		first, categories, keys := len(s.all), r.next.batch.Categories, r.next.keys
		s.all = slices.Grow(s.all, len(categories))[:first+len(categories)]
		all := s.all[first:]
		for i, index := range categories {
			all[i] = keys[index]
		}
	}
	s.findLeaders()
	s.listLeaders()
	sparse.SortKeys(s.keys, s.order)
	distinct, ranks := s.keys[:0], sparse.Resize(s.ranks, len(s.all))
	for i, key := range s.keys {
		if i == 0 || key != distinct[len(distinct)-1] {
			distinct = append(distinct, key)
		}
		ranks[s.order[i]] = uint32(len(distinct) - 1)
	}
	s.ranks = ranks
	leaders := s.leaders
	for _, r := range replicas {
		categories := r.next.batch.Categories
		for i, leader := range leaders[:len(categories)] {
			categories[i] = ranks[leader]
		}
		leaders = leaders[len(categories):]
	}
	return distinct
}

func (s *blockKeys) findLeaders() {
	s.last, s.leaders = sparse.Resize(s.last, 1<<bits.Len(uint(len(s.all)/2))), sparse.Resize(s.leaders, len(s.all))
	all, last, leaders, mask := s.all, s.last, s.leaders, uint64(len(s.last)-1)
	for i, key := range all {
		last[key&mask] = uint32(i)
	}
	for i, key := range all {
		leader := last[key&mask]
		_, isEqual := bits.Sub64(all[leader]^key, 1, 0)
		leaders[i] = uint32(i) ^ (uint32(i)^leader)&-uint32(isEqual)
	}
}

func (s *blockKeys) listLeaders() {
	keys, order, n := sparse.Resize(s.keys, len(s.all)), sparse.Resize(s.order, len(s.all)), uint64(0)
	for i, leader := range s.leaders {
		keys[n], order[n] = s.all[i], leader
		_, isLeader := bits.Sub64(uint64(leader)^uint64(i), 1, 0)
		n += isLeader
	}
	s.keys, s.order = keys[:n], order[:n]
}
