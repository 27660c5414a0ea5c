// Package seen recognizes the records that a model was trained on, by their fingerprints. It is pure. Start with Builder.
//
// Equal records are not always the same record: in a table with few distinct values, most new records equal an old one.
// The number of training records that occur once estimates how often a new record matches no training record. The number
// that occur twice estimates how often it matches exactly one (Good and Turing). Only matches beyond that ratio count as
// overlap. Frequent records are no evidence either way, so their share may drift.
package seen

import (
	"math"
	"slices"

	"github.com/weir-ml/weir/model/sparse"
)

const (
	// MaxRecords is the number of distinct records above which a Set holds only a sample.
	MaxRecords = 1 << 22
	// frequent is the count at which counting stops. The count replaces the lowest bits of a fingerprint.
	frequent = 7
	// minNew is the minimum number of new records needed to draw a conclusion from a table whose records mostly match.
	minNew = 10
	// deviations is how far the matches must exceed chance, in standard deviations.
	deviations = 4
)

// Set holds the fingerprints of a model's training records.
type Set struct {
	// Records counts the records, including equal ones and those outside the sample.
	Records int `json:"records"`
	// Halvings selects the sample: the fingerprints that begin with that many zero bits.
	Halvings int      `json:"halvings,omitempty"`
	entries  []uint64 // ascending fingerprints with their counts
}

// IsSample reports whether the set lacks some of the records.
func (s *Set) IsSample() bool { return s.Halvings > 0 }

// Covers reports whether the set can tell if a fingerprint is that of a training record. The covered records are a random sample.
func (s *Set) Covers(fingerprint uint64) bool { return fingerprint <= math.MaxUint64>>s.Halvings }

// count returns how many records have the given fingerprint. The result is capped at the constant frequent.
func (s *Set) count(fingerprint uint64) uint64 {
	i, _ := slices.BinarySearch(s.entries, fingerprint&^frequent)
	if i == len(s.entries) || s.entries[i]|frequent != fingerprint|frequent {
		return 0
	}
	return s.entries[i] & frequent
}

// Builder collects fingerprints in bounded memory. The result does not depend on their order. The zero value is ready.
type Builder struct {
	set      Set
	capacity int // replaces MaxRecords in tests
}

// Add adds a record.
func (b *Builder) Add(fingerprint uint64) {
	b.set.Records++
	b.add(fingerprint&^frequent | 1)
}

// AddSet adds all records of a set.
func (b *Builder) AddSet(s *Set) {
	b.set.Records += s.Records
	b.set.Halvings = max(b.set.Halvings, s.Halvings)
	for _, entry := range s.entries {
		b.add(entry)
	}
}

func (b *Builder) add(entry uint64) {
	if b.capacity == 0 {
		b.capacity = MaxRecords
	}
	if !b.set.Covers(entry) {
		return
	}
	b.set.entries = append(b.set.entries, entry)
	if len(b.set.entries) > b.capacity+b.capacity/4 {
		b.compact()
	}
}

// compact merges equal entries, and halves the sample until it fits.
func (b *Builder) compact() {
	s := &b.set
	sparse.SortKeys(s.entries, nil)
	merged := s.entries[:0]
	for _, entry := range s.entries {
		if last := len(merged) - 1; last >= 0 && merged[last]|frequent == entry|frequent {
			merged[last] = entry&^frequent | min(merged[last]&frequent+entry&frequent, frequent)
		} else {
			merged = append(merged, entry)
		}
	}
	for {
		s.entries = slices.DeleteFunc(merged, func(entry uint64) bool { return !s.Covers(entry) })
		merged = s.entries
		if len(merged) <= b.capacity {
			return
		}
		s.Halvings++
	}
}

// Set returns the records that were added. The builder must not be used afterward.
func (b *Builder) Set() *Set {
	b.compact()
	return &b.set
}

// Probe looks for the records of a table in a Set.
type Probe struct {
	set *Set
	// singles and pairs count the training records that occur once and twice.
	singles, pairs float64
	records        int
	// byCount[n] is the number of sampled records that equal n training records.
	byCount [frequent + 1]int
}

// Probe returns a probe without records.
func (s *Set) Probe() *Probe {
	var byCount [frequent + 1]float64
	for _, entry := range s.entries {
		byCount[entry&frequent] += float64(entry & frequent)
	}
	return &Probe{set: s, singles: byCount[1], pairs: byCount[2]}
}

// Empty returns another probe of the same set, without records. It is faster than Set.Probe.
func (p *Probe) Empty() *Probe { return &Probe{set: p.set, singles: p.singles, pairs: p.pairs} }

// Add counts a record, and reports whether it equals training records that are too few to be a common value.
func (p *Probe) Add(fingerprint uint64) (isRare bool) {
	count := p.set.count(fingerprint)
	p.records++
	if p.set.Covers(fingerprint) {
		p.byCount[count]++
	}
	return count > 0 && count < frequent
}

// Overlap estimates how many of the records are training records. It is 0 if chance explains the matches.
func (p *Probe) Overlap() int {
	n := float64(p.records)
	none := float64(p.byCount[0])
	one := float64(p.byCount[1])
	chance := p.pairs / max(p.singles+p.pairs, 1) // probability that a new record has one match, given that it has at most one
	expected := float64((none + one) * chance)
	variance := float64(expected*(1-chance)) * (1 + float64(2*n/float64(max(p.set.Records, 1)))) // The chance is an estimate too.
	if one-expected <= float64(deviations*math.Sqrt(variance)) {
		return 0
	}
	old := one - float64(none*p.pairs/p.singles)
	return max(1, int(math.Round(n*old/(old+none))))
}

// IsAllMatched reports whether nearly every record equals a training record. If so, and Overlap is 0, then new records
// would match too.
func (p *Probe) IsAllMatched() bool {
	sampled := 0
	for _, records := range p.byCount {
		sampled += records
	}
	return p.byCount[0] < minNew && 2*p.byCount[0] < sampled
}

// Extend returns the training records of a warm start: the records of its base, plus the records that the callback passes
// to add. A record that is trained on again is not mistaken for a duplicate, which would hide later overlap.
func (s *Set) Extend(each func(add func(fingerprint uint64)) error) (*Set, error) {
	var all, matching Builder
	all.AddSet(s)
	probe := s.Probe()
	if err := each(func(fingerprint uint64) {
		if probe.Add(fingerprint) {
			matching.Add(fingerprint)
		} else {
			all.Add(fingerprint)
		}
	}); err != nil {
		return nil, err
	}
	again := matching.Set()
	if probe.Overlap() == 0 {
		all.AddSet(again)
		return all.Set(), nil
	}
	for _, entry := range again.entries {
		for count := s.count(entry); count < entry&frequent; count++ {
			all.Add(entry)
		}
	}
	return all.Set(), nil
}
