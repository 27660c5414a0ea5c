package worker

import (
	"slices"

	"github.com/weir-ml/weir/internal/model/sparse"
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

// blockKeys numbers the keys of batches whose categories are indices into their own keys.
type blockKeys struct {
	slots sparse.Index
	keys  []uint64 // distinct
	order []uint32 // parallel to keys: their slots
	ranks []uint32 // by slot: the index in keys, once they are sorted
}

func (s *blockKeys) renumber(replicas []*replica) []uint64 {
	s.slots.Clear()
	s.keys, s.order = s.keys[:0], s.order[:0]
	for _, r := range replicas {
		for i, index := range r.next.batch.Categories {
			slot, isNew := s.slots.Insert(r.next.keys[index])
			if isNew {
				s.keys, s.order = append(s.keys, r.next.keys[index]), append(s.order, uint32(slot))
			}
			r.next.batch.Categories[i] = uint32(slot)
		}
	}
	sparse.SortKeys(s.keys, s.order)
	s.ranks = sparse.Resize(s.ranks, len(s.keys))
	for rank, slot := range s.order {
		s.ranks[slot] = uint32(rank)
	}
	for _, r := range replicas {
		for i, slot := range r.next.batch.Categories {
			r.next.batch.Categories[i] = s.ranks[slot]
		}
	}
	return s.keys
}
