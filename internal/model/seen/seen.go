// Package seen recognizes the records that a model was trained on, by their fingerprints. It is pure. Start with Builder.
//
// Equal records are not always the same record: in a table with few distinct values, most new records equal an old one.
// The share of the training records that occur only once estimates how many new records equal none (Good and Turing), so
// only matches beyond that count as overlap.
package seen

import (
	"math"
	"slices"
)

const (
	// MaxRecords is the number of distinct records above which a Set holds only a sample.
	MaxRecords = 1 << 22
	// repeated marks the fingerprint of several records. It replaces the fingerprint's lowest bit.
	repeated = 1
	// deviations is how far the matches must exceed chance, in standard deviations.
	deviations = 4
)

// Set holds the fingerprints of a model's training records.
type Set struct {
	// Records counts the records, including equal ones and those outside the sample.
	Records int `json:"records"`
	// Halvings selects the sample: the fingerprints that begin with that many zero bits.
	Halvings int      `json:"halvings,omitempty"`
	entries  []uint64 // ascending and distinct, apart from the bit repeated
}

// IsSample reports whether Has misses some of the records.
func (s *Set) IsSample() bool { return s.Halvings > 0 }

func (s *Set) samples(fingerprint uint64) bool { return fingerprint <= math.MaxUint64>>s.Halvings }

// Has reports whether a record with the fingerprint is in the set.
func (s *Set) Has(fingerprint uint64) bool {
	i, _ := slices.BinarySearch(s.entries, fingerprint&^repeated)
	return i < len(s.entries) && s.entries[i]|repeated == fingerprint|repeated
}

// Builder collects fingerprints in bounded memory. The result does not depend on their order. The zero value is ready.
type Builder struct {
	set      Set
	capacity int // replaces MaxRecords in tests
}

// Add adds a record.
func (b *Builder) Add(fingerprint uint64) {
	b.set.Records++
	b.add(fingerprint &^ repeated)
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
	if !b.set.samples(entry) {
		return
	}
	if b.set.entries = append(b.set.entries, entry); len(b.set.entries) > b.capacity+b.capacity/4 {
		b.compact()
	}
}

// compact merges equal entries, and halves the sample until it fits.
func (b *Builder) compact() {
	s := &b.set
	slices.Sort(s.entries)
	merged := s.entries[:0]
	for _, entry := range s.entries {
		if last := len(merged) - 1; last >= 0 && merged[last]|repeated == entry|repeated {
			merged[last] |= repeated
		} else {
			merged = append(merged, entry)
		}
	}
	for {
		s.entries = slices.DeleteFunc(merged, func(entry uint64) bool { return !s.samples(entry) })
		if merged = s.entries; len(merged) <= b.capacity {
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

// Probe counts how many records of a table are in a Set.
type Probe struct {
	set *Set
	// Records counts all records, and Matches those that the set has.
	Records, Matches int
	unmatched        int // within the sample
}

// Probe returns a probe without records.
func (s *Set) Probe() *Probe { return &Probe{set: s} }

// Add counts a record, and reports whether the set has it.
func (p *Probe) Add(fingerprint uint64) bool {
	p.Records++
	if p.set.Has(fingerprint) {
		p.Matches++
		return true
	}
	if p.set.samples(fingerprint) {
		p.unmatched++
	}
	return false
}

// Overlap estimates how many of the records are training records. It is 0 if chance explains the matches.
func (p *Probe) Overlap() int {
	singles := 0
	for _, entry := range p.set.entries {
		singles += int(^entry & repeated)
	}
	n, training := float64(p.Records), float64(max(p.set.Records, 1))
	share := float64(singles) / training // of new records that are in the sample and match none
	expected := float64(n * share)
	variance := float64(expected*(1-share)) * (1 + float64(2*n/training)) // The share is an estimate too.
	if p.Matches == 0 || expected-float64(p.unmatched) <= float64(deviations*math.Sqrt(variance)) {
		return 0
	}
	return max(1, int(math.Round(n*(1-float64(p.unmatched)/expected))))
}

// Extend returns the training records of a warm start: those of its base, and those that each passes to add. A record
// that is trained on again is not mistaken for a repeated one, which would hide later overlap.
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
	if overlap := probe.Overlap(); overlap > 0 {
		again.Records = max(again.Records-overlap, 0)
		again.entries = slices.DeleteFunc(again.entries, func(entry uint64) bool { return entry&repeated == 0 })
	}
	all.AddSet(again)
	return all.Set(), nil
}
