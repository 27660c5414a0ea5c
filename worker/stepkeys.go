package worker

import (
	"math/bits"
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
	// recent has, by the low bits of a key, the slot of the last key that had them. Stale entries are harmless, because the
	// slot must hold the key. A collision only gives a key a second slot.
	recent []uint32
	keys   []uint64 // by slot, and then sorted
	order  []uint32 // parallel to keys: their slots
	ranks  []uint32 // by slot: the index among the distinct keys
}

func (s *blockKeys) renumber(replicas []*replica) []uint64 {
	references := 0
	for _, r := range replicas {
		references += len(r.next.batch.Categories)
	}
	if references >= cap(s.keys) {
		s.keys, s.recent = make([]uint64, references+references/8+1), make([]uint32, 1<<bits.Len(uint(references/2)))
	}
	slots := uint32(0)
	for _, r := range replicas {
		slots = s.assignSlots(r.next.batch.Categories, r.next.keys, slots)
	}
	s.keys, s.order, s.ranks = s.keys[:slots], sparse.Resize(s.order, int(slots)), sparse.Resize(s.ranks, int(slots))
	for slot := range s.order {
		s.order[slot] = uint32(slot)
	}
	sparse.SortKeys(s.keys, s.order)
	distinct := s.keys[:0]
	for i, key := range s.keys {
		if i == 0 || key != distinct[len(distinct)-1] {
			distinct = append(distinct, key)
		}
		s.ranks[s.order[i]] = uint32(len(distinct) - 1)
	}
	for _, r := range replicas {
		for i, slot := range r.next.batch.Categories {
			r.next.batch.Categories[i] = s.ranks[slot]
		}
	}
	return distinct
}

// assignSlots replaces indices into keys by slots, and returns the number of slots in use. It has no branch that depends on
// a key, because whether a key is new is unpredictable.
func (s *blockKeys) assignSlots(categories []uint32, keys []uint64, used uint32) uint32 {
	recent, bySlot, mask := s.recent, s.keys[:cap(s.keys)], uint64(len(s.recent)-1)
	for i, index := range categories {
		key := keys[index]
		slot := recent[key&mask]
		_, isEqual := bits.Sub64(bySlot[slot]^key, 1, 0)
		isKnown := uint32(isEqual) & ((slot - used) >> 31)
		slot = used ^ (used^slot)&-isKnown
		bySlot[slot], recent[key&mask], categories[i] = key, slot, slot
		used += 1 - isKnown
	}
	return used
}
