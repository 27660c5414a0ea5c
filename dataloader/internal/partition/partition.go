// Package partition divides records into parts that preserve the share of each stratum and keep groups together. It is
// deterministic: the caller supplies the randomness as the order of the records. Start with Records.
package partition

import (
	"math"
	"math/bits"
	"slices"
)

// The parts of a holdout split.
const (
	Kept = iota
	HeldOut
)

// Records describes the records to divide. Its methods divide the records listed in their order argument, and return each
// record's part, indexed by record. Their running time is proportional to the number of records, times the number of
// parts if there are groups.
type Records struct {
	Count int
	// Strata has the stratum of each record, numbered from 0. nil means a single stratum.
	Strata []int32
	// Groups has the group of each record, numbered from 0. nil means that records are independent.
	Groups []int32
}

// Folds divides the records into k folds. Without groups, the sizes of two folds differ by at most 1, overall and in
// each stratum. With groups, no fold is empty if there are k groups.
func (r Records) Folds(order []int32, k int) []uint8 {
	if r.Groups != nil {
		return r.balance(order, slices.Repeat([]float64{1}, k))
	}
	parts := make([]uint8, r.Count)
	for i, record := range sortBy(order, r.Strata).records {
		parts[record] = uint8(i % k)
	}
	return parts
}

// HoldOut holds out a share of the records. Without groups, it takes that share from the end of each stratum, rounding in
// the direction that keeps the total exact, but it never takes a whole stratum.
func (r Records) HoldOut(order []int32, share float64) []uint8 {
	if r.Groups != nil {
		return r.balance(order, []float64{Kept: 1 - share, HeldOut: share})
	}
	parts, strata, taken := make([]uint8, r.Count), sortBy(order, r.Strata), 0
	for i := range strata.len() {
		members := strata.at(i)
		exact := float64(share * float64(len(members)))
		n := int(math.Round(share*float64(strata.starts[i+1]))) - taken
		n = min(max(n, int(exact)), int(math.Ceil(exact)), max(len(members)-1, 0))
		for _, record := range members[len(members)-n:] {
			parts[record] = HeldOut
		}
		taken += n
	}
	return parts
}

// HoldOutLastGroups holds out the groups with the highest numbers, until they come closest to a share of the records.
// Of two or more groups, it holds out at least one and keeps at least one.
func (r Records) HoldOutLastGroups(order []int32, share float64) []uint8 {
	parts, groups, taken := make([]uint8, r.Count), sortBy(order, r.Groups), 0
	target := float64(share * float64(len(order)))
	for i := groups.len() - 1; i >= 0; i-- {
		members := groups.at(i)
		if taken+len(members) == len(order) || (taken > 0 && float64(2*taken+len(members)) > 2*target) {
			break
		}
		for _, record := range members {
			parts[record] = HeldOut
		}
		taken += len(members)
	}
	return parts
}

// balance assigns whole groups to parts with the given relative sizes. Each group goes to the part in which it adds
// least to the chi-squared distance between the parts' strata and their targets.
func (r Records) balance(order []int32, shares []float64) []uint8 {
	strata := sortBy(order, r.Strata)
	b := balancer{shares: shares, totals: make([]float64, strata.len()), sizes: make([]int, len(shares)), empty: len(shares)}
	for i := range b.totals {
		b.totals[i] = float64(len(strata.at(i)))
	}
	b.counts = make([]int, len(shares)*len(b.totals))
	b.group = make([]int, len(b.totals))
	parts, groups := make([]uint8, r.Count), sortBy(order, r.Groups)
	queue := r.largestFirst(order, groups)
	for i, group := range queue {
		members := groups.at(int(group))
		for _, record := range members {
			b.count(keyOf(record, r.Strata))
		}
		part := b.cheapest(len(queue)-i <= b.empty)
		b.commit(part)
		for _, record := range members {
			parts[record] = uint8(part)
		}
	}
	return parts
}

// largestFirst returns the groups by descending size, so that small groups can even out the parts. Sizes within a
// factor of two count as equal and keep the given order, which lets the caller's shuffle decide.
func (r Records) largestFirst(order []int32, groups buckets) []int32 {
	var queue []int32
	ranks := make([]int32, groups.len())
	for _, record := range order {
		group := r.Groups[record]
		if members := groups.at(int(group)); members[0] == record {
			queue, ranks[group] = append(queue, group), int32(bits.LeadingZeros32(uint32(len(members))))
		}
	}
	return sortBy(queue, ranks).records
}

// balancer holds the state of Records.balance.
type balancer struct {
	shares []float64 // by part
	sizes  []int     // records by part
	empty  int       // number of parts without records
	totals []float64 // records by stratum
	counts []int     // records by part and stratum

	group  []int   // records of the current group, by stratum
	strata []int32 // strata that occur in the current group
}

// count adds a record to the current group.
func (b *balancer) count(stratum int32) {
	b.group[stratum]++
	if b.group[stratum] == 1 {
		b.strata = append(b.strata, stratum)
	}
}

// cheapest returns the best part for the current group. Ties go to the part that is least full.
func (b *balancer) cheapest(onlyEmpty bool) (best int) {
	bestCost, bestFill := math.Inf(1), 0.0
	for part, share := range b.shares {
		if onlyEmpty && b.sizes[part] > 0 {
			continue
		}
		cost, fill := 0.0, float64(b.sizes[part])/share
		for _, stratum := range b.strata {
			added := b.group[stratum]
			present := b.counts[part*len(b.totals)+int(stratum)]
			cost += float64(added) * float64(2*present+added) / b.totals[stratum] / share
		}
		if cost < bestCost || (cost == bestCost && fill < bestFill) {
			best, bestCost, bestFill = part, cost, fill
		}
	}
	return best
}

// commit moves the current group to a part.
func (b *balancer) commit(part int) {
	if b.sizes[part] == 0 {
		b.empty--
	}
	for _, stratum := range b.strata {
		b.counts[part*len(b.totals)+int(stratum)] += b.group[stratum]
		b.sizes[part] += b.group[stratum]
		b.group[stratum] = 0
	}
	b.strata = b.strata[:0]
}

// buckets holds records that are sorted by a key.
type buckets struct {
	records []int32
	starts  []int32 // offset of each key's records, followed by len(records)
}

func (b buckets) len() int { return len(b.starts) - 1 }

func (b buckets) at(key int) []int32 { return b.records[b.starts[key]:b.starts[key+1]] }

func keyOf(record int32, keys []int32) int32 {
	if keys == nil {
		return 0
	}
	return keys[record]
}

// sortBy is a stable counting sort of records by keys[record].
func sortBy(records, keys []int32) buckets {
	numKeys := 1
	if len(keys) > 0 {
		numKeys = int(slices.Max(keys)) + 1
	}
	b := buckets{records: make([]int32, len(records)), starts: make([]int32, numKeys+1)}
	for _, record := range records {
		b.starts[keyOf(record, keys)+1]++
	}
	for key := range numKeys {
		b.starts[key+1] += b.starts[key]
	}
	next := slices.Clone(b.starts)
	for _, record := range records {
		key := keyOf(record, keys)
		b.records[next[key]] = record
		next[key]++
	}
	return b
}
