package stream

import (
	"cmp"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// This file recognizes the records of earlier segments in a new file, whatever its name, format or compression (SG9).
// It works on one hash per decoded record, and keeps a constant amount of data per segment.

const (
	// sequenceBase is the base of the polynomial hash, modulo 2^64. It is stored in fingerprints, so it must not change.
	sequenceBase = 0x9e3779b97f4a7c15
	// minVariety is the minimum Fingerprint.variety at which an equal sequence of records is not considered a
	// coincidence.
	minVariety = 16
	// minDistinct is the minimum number of distinct records at which an equal set of records is not considered a
	// coincidence. A set has less entropy than a sequence.
	minDistinct = 32
	// sampleRecords is the number of leading records among which distinct ones are counted.
	sampleRecords = 4096
	// maxCandidates is the number of segments that are remembered for one hash. It bounds the work per record.
	maxCandidates = 4
	// maxReordered is the number of recent segments that are recognized even if their records are in a different order.
	maxReordered = 10_000
	// maxFalseSuspects is the probability of a coincidence below which a file is reported while its suspects still exist.
	maxFalseSuspects = 0.005
)

// catalog holds the segments that contribute records and have a fingerprint, in order.
type catalog struct {
	segments []*weirv1.Segment
	// byFirst and byLast list indexes into segments, by the hash of the first and the last record.
	byFirst, byLast map[uint64][]int
}

func newCatalog() catalog {
	return catalog{byFirst: make(map[uint64][]int), byLast: make(map[uint64][]int)}
}

func length(s *weirv1.Segment) uint64 { return s.KnownRecords + s.Records }

func (c *catalog) add(s *weirv1.Segment) {
	if f := s.Fingerprint; f != nil && s.Records > 0 {
		c.byFirst[f.First], c.byLast[f.Last] = append(c.byFirst[f.First], len(c.segments)), append(c.byLast[f.Last], len(c.segments))
		c.segments = append(c.segments, s)
	}
}

// truncate keeps the first n segments.
func (c *catalog) truncate(n int) {
	for _, s := range slices.Backward(c.segments[n:]) {
		first := c.byFirst[s.Fingerprint.First]
		last := c.byLast[s.Fingerprint.Last]
		c.byFirst[s.Fingerprint.First], c.byLast[s.Fingerprint.Last] = first[:len(first)-1], last[:len(last)-1]
	}
	c.segments = c.segments[:n]
}

func newest(indexes []int) []int { return indexes[max(len(indexes)-maxCandidates, 0):] }

// Scan compares the records of a file with those of the segments. Call Add for each record, and then Index.Match.
type Scan struct {
	catalog     *catalog
	records     uint64
	fingerprint *weirv1.Fingerprint
	// open holds the possible occurrences of segments, by the position of their end. found holds the confirmed
	// occurrences.
	open  map[uint64][]occurrence
	found []occurrence
	// hasFirst holds the indexes of the segments whose first record is in the file. hasLast does the same for the last
	// record.
	hasFirst, hasLast map[int]bool
	sample            map[uint64]bool
}

// occurrence is a segment at the records [start, end) of a file.
type occurrence struct {
	index      int
	start, end uint64
	// before is the polynomial hash of the records before start.
	before uint64
}

// Add adds the hash of the next record.
func (s *Scan) Add(hash uint64) {
	f := s.fingerprint
	for _, i := range newest(s.catalog.byFirst[hash]) {
		end := s.records + length(s.catalog.segments[i])
		s.open[end], s.hasFirst[i] = append(s.open[end], occurrence{i, s.records, end, f.Sequence}), true
		s.hasLast[i] = s.hasLast[i] || s.records == 0 // A file that was read too early may have ended in a partial record.
	}
	for _, i := range newest(s.catalog.byLast[hash]) {
		s.hasLast[i] = true
	}
	if s.records == 0 {
		f.First = hash
	}
	if s.records == 0 || hash != f.Last {
		f.Variety = min(f.Variety+1, minVariety)
	}
	if s.records < sampleRecords {
		s.sample[hash] = true
	}
	s.records = s.records + 1
	f.Last = hash
	f.Sequence = f.Sequence*sequenceBase + hash
	f.Sum = f.Sum + hash
	for _, o := range s.open[s.records] {
		if f.Sequence-o.before*power(sequenceBase, o.end-o.start) == s.catalog.segments[o.index].Fingerprint.Sequence {
			s.found = append(s.found, o)
		}
	}
	delete(s.open, s.records)
}

func power(base, exponent uint64) uint64 {
	result := uint64(1)
	for ; exponent > 0; base, exponent = base*base, exponent>>1 {
		if exponent&1 == 1 {
			result *= base
		}
	}
	return result
}

// Overlap describes the records of a file that are also in earlier segments.
type Overlap struct {
	// Records is the number of overlapping records. The first Leading records of the file are among them.
	Records, Leading uint64
	Segments         []*weirv1.Segment
}

// overlap selects the occurrences that are not coincidences: a run of consecutive segments with enough variety, or a
// segment at the start of the file if that segment's own file has just disappeared.
func (s *Scan) overlap(hasVanished func(*weirv1.Segment) bool) (o Overlap) {
	slices.SortFunc(s.found, func(a, b occurrence) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end), cmp.Compare(b.index, a.index))
	})
	var runs [][]occurrence
	last := occurrence{index: -2}
	for _, next := range s.found {
		switch {
		case next.start < last.end:
			continue
		case next.start == last.end && next.index == last.index+1:
			runs[len(runs)-1] = append(runs[len(runs)-1], next)
		default:
			runs = append(runs, []occurrence{next})
		}
		last = next
	}
	for _, run := range runs {
		var variety uint32
		for _, member := range run {
			variety += s.catalog.segments[member.index].Fingerprint.Variety
		}
		for _, member := range run {
			segment := s.catalog.segments[member.index]
			isLeading := member.start == o.Leading
			if variety < minVariety && !(isLeading && s.isDiverse() && hasVanished(segment)) {
				break
			}
			o.Records = o.Records + length(segment)
			o.Segments = append(o.Segments, segment)
			if isLeading {
				o.Leading = member.end
			}
		}
	}
	if o.Leading < s.records {
		if reordered := s.reordered(); reordered != nil {
			return Overlap{Records: s.records, Leading: s.records, Segments: reordered}
		}
	}
	return o
}

// reordered returns the consecutive segments whose records the file has in another order, or nil.
func (s *Scan) reordered() []*weirv1.Segment {
	if len(s.sample) < minDistinct {
		return nil
	}
	recent := s.catalog.segments[max(len(s.catalog.segments)-maxReordered, 0):]
	var records, sum uint64
	for first, last := 0, 0; last < len(recent); last++ {
		records = records + length(recent[last])
		sum = sum + recent[last].Fingerprint.Sum
		for ; records > s.records; first++ {
			records = records - length(recent[first])
			sum = sum - recent[first].Fingerprint.Sum
		}
		if records == s.records && sum == s.fingerprint.Sum {
			return slices.Clone(recent[first : last+1])
		}
	}
	return nil
}

// isDiverse reports whether the file's records rarely repeat. Otherwise a few equal records are no evidence.
func (s *Scan) isDiverse() bool { return 20*uint64(len(s.sample)) >= 19*min(s.records, sampleRecords) }

// suspects returns the segments whose first and last record the file has, apart from those that o accounts for.
func (s *Scan) suspects(o Overlap) (segments []*weirv1.Segment) {
	if !s.isDiverse() {
		return nil
	}
	for _, i := range slices.Sorted(maps.Keys(s.hasFirst)) {
		isSkipped := func(found occurrence) bool { return found.index == i && found.end <= o.Leading }
		if s.hasLast[i] && !slices.Contains(o.Segments, s.catalog.segments[i]) && !slices.ContainsFunc(s.found, isSkipped) {
			segments = append(segments, s.catalog.segments[i])
		}
	}
	return segments
}

// isConclusive reports whether it is unlikely that any segment is a suspect by chance. It estimates the probability that
// the file has a given record in two ways: from the file's own repetitions, and from the segments whose first or last
// record, but not both, is in the file.
func (s *Scan) isConclusive() bool {
	oneEnd := 0
	for _, ends := range [][2]map[int]bool{{s.hasFirst, s.hasLast}, {s.hasLast, s.hasFirst}} {
		for i, has := range ends[0] {
			if has && !ends[1][i] {
				oneEnd++
			}
		}
	}
	segments := float64(len(s.catalog.segments))
	sampled := float64(min(s.records, sampleRecords))
	chance := min(2*(sampled-float64(len(s.sample))+1)*float64(s.records)/(sampled*sampled), float64(oneEnd+1)/(2*segments))
	return segments*chance*chance < maxFalseSuspects
}
