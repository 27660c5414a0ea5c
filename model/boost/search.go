package boost

import (
	"cmp"
	"errors"
	"math"
	"math/bits"
	"slices"
)

// A payload is a sequence of int64 words. It includes the settings of the search, so a partition needs no other input.
//
//	words  content                                                            across replicas
//	15     header: see searchSettings.appendTo                                equal
//	6      the lossSum of the training sample and of the validation rows      summed
//	       for each slot:
//	1        its number of sampled rows                                       summed
//	3        the squares of its tree's gradients                              summed
//	0 or 1   its bounds, if the job has monotone constraints                  equal
//	         for each feature:
//	1          its Direction × 2³², plus the feature × 2, 1 for a category    equal
//	4          the binSet of the bins that are not empty                      united
//	2 each     gradient and Hessian of these bins                             summed
const headerWords = 15

// searchSettings is the header of a payload.
type searchSettings struct {
	position        int // the number of records so far, which detects a replica that is out of step
	slots, features int
	minRows         int
	hasBounds       bool // shares a word with minRows, so that earlier releases can read payloads without bounds
	random          stream
	randomization
	unitG, unitH float64
	rate, l2     float64
	minHessian   float64
	maxStep      float64
	quantile     float64 // if not 0, the histograms are of residuals, and the result is this quantile
	labelRange   float64
}

func (s *searchSettings) floats() [9]*float64 {
	return [...]*float64{&s.unitG, &s.unitH, &s.rate, &s.l2, &s.minHessian, &s.maxStep, &s.quantile, &s.labelRange, &s.jitter}
}

func (s *searchSettings) appendTo(dst []int64) []int64 {
	minRows := int64(min(s.minRows, math.MaxInt32)) | int64(one(s.hasBounds))<<32
	dst = append(dst, int64(s.position), int64(s.slots), int64(s.features), minRows, int64(s.random), int64(s.thresholds))
	for _, x := range s.floats() {
		dst = append(dst, int64(math.Float64bits(*x)))
	}
	return dst
}

func decodeSettings(header []int64) searchSettings {
	s := searchSettings{
		position: int(header[0]), slots: int(header[1]), features: int(header[2]), minRows: int(int32(header[3])), hasBounds: header[3]>>32 != 0,
	}
	s.random, s.thresholds = stream(header[4]), int(header[5])
	for i, x := range s.floats() {
		*x = math.Float64frombits(uint64(header[6+i]))
	}
	return s
}

var errPayload = errors.New("trees: the histograms of a step are malformed, or the replicas disagree about the step")

// Search sums the payloads that all replicas made for one partition, and writes the best split of each leaf to dst,
// whose length is CandidatesLen. The result does not depend on the order of the payloads. Search neither retains nor
// modifies them, and returns an error if they are malformed.
func Search(dst []float32, payloads [][]int64) error {
	clear(dst)
	var s searcher
	training, validation, ok := s.open(payloads)
	if !ok || s.slots >= len(dst)/RecordWidth {
		return errPayload
	}
	dst[0], dst[3], dst[4] = lossRecord, training.mean(), validation.mean()
	for i := range s.slots {
		if !s.searchSlot(dst[(1+i)*RecordWidth:][:RecordWidth], stream(s.random.at(i))) {
			return errPayload
		}
	}
	if s.hasRest() || slices.ContainsFunc(dst, func(x float32) bool { return x-x != 0 }) {
		return errPayload
	}
	return nil
}

// Merge appends to dst the sum of some payloads, which can replace them in Search.
func Merge(dst []int64, payloads [][]int64) ([]int64, error) {
	var s searcher
	training, validation, ok := s.open(payloads)
	if !ok {
		return nil, errPayload
	}
	dst = append(dst, payloads[0][:headerWords]...)
	dst = append(dst, training.high, training.low, training.weight, validation.high, validation.low, validation.weight)
	histograms := s.features
	if s.quantile != 0 {
		histograms = 1
	}
	for range s.slots {
		rows, spread, ok := s.readSlot()
		if !ok {
			return nil, errPayload
		}
		dst = append(dst, rows, spread.high, spread.low, spread.h)
		if s.hasBounds {
			dst = append(dst, s.bounds.word())
		}
		for range histograms {
			tag, entries, ok := s.readHistogram()
			if !ok {
				return nil, errPayload
			}
			dst = append(dst, tag, int64(s.used[0]), int64(s.used[1]), int64(s.used[2]), int64(s.used[3]))
			for _, e := range entries {
				dst = append(dst, e.g, e.h)
			}
		}
	}
	if s.hasRest() {
		return nil, errPayload
	}
	return dst, nil
}

// sums is the sum of the fixed-point gradients and Hessians of some rows.
type sums struct{ g, h int64 }

func (a sums) plus(b sums) sums  { return sums{a.g + b.g, a.h + b.h} }
func (a sums) minus(b sums) sums { return sums{a.g - b.g, a.h - b.h} }

// histogram holds the sums of one feature by bin.
type histogram [256]sums

// entry is a bin that is not empty.
type entry struct {
	sums
	bin uint8
}

// searcher reads payloads in parallel, one histogram at a time.
type searcher struct {
	searchSettings
	rest    [][]int64 // the unread part of each payload
	merged  histogram // all zero between calls of readHistogram
	entries [256]entry
	used    binSet // the bins of the entries

	// Of the current leaf, in fixed-point units:
	total   sums
	rowH    float64 // the mean Hessian of a row
	noise   float64 // the gain that one degree of freedom yields by chance
	minH    int64   // the smallest Hessian of a child
	penalty float64

	bounds    bounds    // the bounds of the current leaf
	direction Direction // the direction of the current feature
}

// open reads the headers of the payloads, and sums their losses.
func (s *searcher) open(payloads [][]int64) (training, validation lossSum, ok bool) {
	if len(payloads) == 0 {
		return training, validation, false
	}
	s.rest = make([][]int64, len(payloads))
	for i, p := range payloads {
		if len(p) < headerWords+6 || !slices.Equal(p[:headerWords], payloads[0][:headerWords]) {
			return training, validation, false
		}
		p = p[headerWords:]
		training = lossSum{training.high + p[0], training.low + p[1], training.weight + p[2]}
		validation = lossSum{validation.high + p[3], validation.low + p[4], validation.weight + p[5]}
		s.rest[i] = p[6:]
	}
	s.searchSettings = decodeSettings(payloads[0])
	return training, validation, s.slots >= 0
}

func (s *searcher) hasRest() bool {
	return slices.ContainsFunc(s.rest, func(p []int64) bool { return len(p) > 0 })
}

// readSlot sums the words that precede the histograms of the next slot.
func (s *searcher) readSlot() (rows int64, spread squares, ok bool) {
	words := 4 + one(s.hasBounds)
	s.bounds = unbounded
	for i, p := range s.rest {
		if len(p) < words {
			return 0, spread, false
		}
		if s.hasBounds {
			s.bounds = decodeBounds(p[4])
		}
		rows, s.rest[i] = rows+p[0], p[words:]
		spread = squares{spread.high + p[1], spread.low + p[2], spread.h + p[3]}
	}
	return rows, spread, true
}

func (s *searcher) searchSlot(record []float32, random stream) bool {
	rows, spread, ok := s.readSlot()
	if !ok {
		return false
	}
	s.noise = spread.variance()
	if s.quantile != 0 {
		_, entries, ok := s.readHistogram()
		record[0], record[3] = valueRecord, float32(s.rate*s.labelRange*residualQuantile(entries, s.total.h, s.quantile))
		return ok
	}
	var best split
	for range s.features {
		tag, entries, ok := s.readHistogram()
		if !ok {
			return false
		}
		if len(entries) < 2 || rows < 2*int64(s.minRows) {
			continue
		}
		s.rowH, s.penalty = float64(s.total.h)/float64(rows), s.l2/s.unitH
		s.minH = max(1, int64(max((float64(s.minRows)-0.5)*s.rowH, s.minHessian/s.unitH)))
		s.direction, tag = Direction(tag>>32), int64(int32(tag))
		var c cut
		draw := random.at(int(tag))
		if tag&1 == 0 {
			c = s.cutNumber(entries, stream(draw))
		} else {
			c = s.cutCategory(entries)
		}
		// Priorities are compared after rounding, as they are between partitions. They are in units of the label's range,
		// which keeps them within float32.
		perRange := s.unitG / s.labelRange
		gain := c.gain * perRange * perRange / s.unitH
		if priority := float32(gain * s.discount(draw)); priority > best.priority {
			best = split{priority: priority, gain: float32(gain), feature: int(tag >> 1), left: c.bins}
			for side, child := range [2]sums{c.left, s.total.minus(c.left)} {
				step := -float64(child.g) / (float64(child.h) + c.penalty) * s.unitG / s.unitH
				best.values[side] = float32(s.rate * clamp(step, s.maxStep))
				best.covers[side] = float32(float64(child.h) * s.unitH)
			}
		}
	}
	best.encode(record)
	return true
}

// readHistogram sums the next histogram of all payloads, sets s.total, and returns its entries in the order of bins.
func (s *searcher) readHistogram() (tag int64, entries []entry, ok bool) {
	var all binSet
	for i, p := range s.rest {
		if len(p) < 5 || (i > 0 && p[0] != tag) {
			return 0, nil, false
		}
		tag = p[0]
		at := 5
		for w, word := range p[1:5] {
			set := uint64(word)
			if len(p) < at+2*bits.OnesCount64(set) {
				return 0, nil, false
			}
			for all[w] |= set; set != 0; set &= set - 1 {
				bin := &s.merged[uint8(w<<6|bits.TrailingZeros64(set))]
				*bin, at = bin.plus(sums{p[at], p[at+1]}), at+2
			}
		}
		s.rest[i] = p[at:]
	}
	n, total := 0, sums{}
	for w, set := range all {
		for ; set != 0; set &= set - 1 {
			bin := uint8(w<<6 | bits.TrailingZeros64(set))
			s.entries[uint8(n)], total = entry{s.merged[bin], bin}, total.plus(s.merged[bin])
			s.merged[bin] = sums{}
			n++
		}
	}
	s.total, s.used = total, all
	return tag, s.entries[:n], true
}

// cut is a division of one feature's bins. Its gain is in fixed-point units, and 0 if no division is allowed.
type cut struct {
	gain    float64
	left    sums
	bins    binSet
	penalty float64
}

// bestPrefix moves entries one by one to the left child, whose sums begin at start. It returns the cut with the largest
// gain, without its bins, and the number of entries moved.
func (s *searcher) bestPrefix(entries []entry, start sums, penalty float64) (c cut, n int) {
	if s.direction != 0 || s.bounds != unbounded {
		return s.bestConstrainedPrefix(entries, start, penalty)
	}
	total, minH := s.total, s.minH
	parent := float64(total.g) * float64(total.g) / (float64(total.h) + penalty)
	best, left := parent, start
	for i := range entries {
		left = left.plus(entries[i].sums)
		if left.h < minH {
			continue
		}
		right := total.minus(left)
		if right.h < minH {
			break
		}
		gl := float64(left.g)
		hl := float64(left.h) + penalty
		gr := float64(right.g)
		hr := float64(right.h) + penalty
		// This is gl²/hl + gr²/hr > best, without a division for most bins.
		if numerator := float64(gl*gl*hr) + float64(gr*gr*hl); numerator > best*(hl*hr) {
			best, c.left, n = numerator/(hl*hr), left, i+1
		}
	}
	c.gain, c.penalty = best-parent, penalty
	return c, n
}

// cutNumber finds the best threshold, and tries the missing values on both sides.
func (s *searcher) cutNumber(entries []entry, random stream) cut {
	var missing sums
	if last := entries[len(entries)-1]; last.bin == missingBin {
		missing, entries = last.sums, entries[:len(entries)-1]
	}
	entries = s.thin(entries, random)
	c, n := s.bestPrefix(entries, sums{}, s.penalty)
	missingLeft := missing.h == 0 && 2*c.left.h > s.total.h
	if missing.h != 0 {
		if other, m := s.bestPrefix(entries, missing, s.penalty); other.gain > c.gain {
			c, n, missingLeft = other, m, true
		}
	}
	if n == 0 {
		return cut{}
	}
	// The threshold lies halfway across the bins that are empty in this leaf.
	end := missingBin
	if n < len(entries) {
		last, next := entries[n-1].bin, entries[n-1].bin+1
		for !s.used.has(next) {
			next++
		}
		end = (int(last) + int(next) + 1) / 2
	}
	for w := range c.bins {
		c.bins[w] = 1<<max(0, end-64*w) - 1
	}
	if missingLeft {
		c.bins.add(missingBin)
	}
	return c
}

// A category offers many more divisions than a number, so it overfits unless it is regularized.
const (
	categorySmoothing = 10 // in rows
	categoryPenalty   = 10 // an L2 penalty, in rows
	// categoryChance is the gain that is charged per category, in units of searcher.noise. The best division of k
	// categories that are unrelated to the label gains about 2k/π.
	categoryChance = 0.7
)

// cutCategory orders the categories by their smoothed Newton step, and finds the best prefix (Fisher 1958). The
// categories that the leaf lacks go to the larger child.
func (s *searcher) cutCategory(entries []entry) cut {
	var ratios [256]float64
	mean := float64(s.total.g) / float64(s.total.h)
	smoothing := float64(categorySmoothing * s.rowH)
	for _, e := range entries {
		ratios[e.bin] = (float64(e.g) - float64(mean*float64(e.h))) / (float64(e.h) + smoothing)
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(ratios[a.bin], ratios[b.bin]), int(a.bin)-int(b.bin))
	})
	penalty := s.penalty
	if len(entries) > 2 {
		penalty += float64(categoryPenalty * s.rowH)
	}
	c, n := s.bestPrefix(entries, sums{}, penalty)
	c.gain -= float64(categoryChance * s.noise * float64(len(entries)-2))
	smaller := entries[:n]
	if 2*c.left.h > s.total.h {
		smaller, c.left = entries[n:], s.total.minus(c.left)
	}
	for _, e := range smaller {
		c.bins.add(e.bin)
	}
	return c
}

// residualBin returns the bin of a residual in units of the label's range. There are four bins per power of two, so the
// relative precision of a quantile stays the same as the residuals shrink.
func residualBin(residual float64) uint8 {
	const one = 1023 << 2 // the exponent and two leading mantissa bits of 1.0
	magnitude := max(0, min(127, int(math.Float64bits(math.Abs(residual))>>50)-one+127))
	if residual < 0 {
		return uint8(127 - magnitude)
	}
	return uint8(128 + magnitude)
}

// residualQuantile returns the mean residual of the bin that contains quantile q.
func residualQuantile(entries []entry, weight int64, q float64) float64 {
	var below int64
	for _, e := range entries {
		below += e.h
		if float64(below) >= q*float64(weight) {
			return float64(e.g) / float64(e.h)
		}
	}
	return 0
}
