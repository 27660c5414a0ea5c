package boost

import "slices"

// pack interleaves the sampled features in fours, so that one load yields four bins of a row, and their histograms fit
// in the L1 cache together. The last group is filled by repeating a feature.
func (r *Replica) pack() {
	if r.packed == nil {
		for range (len(r.features) + 3) / 4 {
			r.packed = append(r.packed, make([][4]uint8, r.training))
		}
	}
	for group, packed := range r.packed {
		column := func(i int) []uint8 { return r.columns[r.packedFeature(4*group+i)][:len(packed)] }
		a, b, c, d := column(0), column(1), column(2), column(3)
		for i := range packed {
			packed[i] = [4]uint8{a[i], b[i], c[i], d[i]}
		}
	}
}

func (r *Replica) packedFeature(i int) int { return r.features[i%len(r.features)] }

// histograms returns the histograms of a leaf. Of two siblings, only the one with fewer rows is counted: the other is
// the difference from their parent. The sums are integers, so both ways yield the same result.
func (r *Replica) histograms(s slot) []histogram {
	l := &r.layouts[s.output]
	if l.stale {
		for _, h := range l.histograms {
			r.scratch.histograms = append(r.scratch.histograms, h)
		}
		l.histograms, l.stale = map[int][]histogram{}, false
	}
	if h := l.histograms[s.node]; h != nil {
		return h
	}
	t := r.growth.current[s.output]
	parent := t[s.node].parent
	whole := l.histograms[parent]
	if whole == nil { // a root, or the replica was restored
		l.histograms[s.node] = r.count(l, s.node)
		return l.histograms[s.node]
	}
	small, large := t[parent].left, t[parent].left+1
	if len(l.sampled.of(small)) > len(l.sampled.of(large)) {
		small, large = large, small
	}
	part := r.count(l, small)
	for i, f := range r.features {
		w, p := &whole[i], &part[i]
		for bin := range uint8(r.problem.bins(f)) {
			w[bin] = w[bin].minus(p[bin])
		}
		w[missingBin] = w[missingBin].minus(p[missingBin])
	}
	delete(l.histograms, parent)
	l.histograms[small], l.histograms[large] = part, whole
	return l.histograms[s.node]
}

// count computes the histograms of a node from its rows.
func (r *Replica) count(l *layout, node int) (histograms []histogram) {
	if free := r.scratch.histograms; len(free) > 0 {
		histograms, r.scratch.histograms = free[len(free)-1], free[:len(free)-1]
	} else {
		histograms = make([]histogram, 4*len(r.packed))
	}
	for i, f := range r.features {
		clear(histograms[i][:r.problem.bins(f)])
		histograms[i][missingBin] = sums{}
	}
	for rows := range slices.Chunk(l.sampled.of(node), gatherRows) {
		gradients := gather(&r.scratch.gradients, l.gradients, rows)
		for group, packed := range r.packed {
			bins := gather(&r.scratch.bins, packed, rows)
			if len(r.features)-4*group <= 2 {
				accumulatePair((*[2]histogram)(histograms[4*group:]), bins, gradients)
			} else {
				accumulate((*[4]histogram)(histograms[4*group:]), bins, gradients)
			}
		}
	}
	return histograms
}

// gatherRows is the number of rows that are gathered at once. Their gradients and bins stay in the cache.
const gatherRows = 2048

// gather returns the values of some ascending rows, in buffer unless they are contiguous. It is a loop of its own, because
// the CPU overlaps more cache misses in a short loop.
func gather[T any](buffer *[]T, all []T, rows []int32) []T {
	if first := int(rows[0]); int(rows[len(rows)-1])-first == len(rows)-1 {
		return all[first:][:len(rows)]
	}
	*buffer = slices.Grow((*buffer)[:0], len(rows))
	values := (*buffer)[:len(rows)]
	for i, row := range rows {
		values[i] = all[row]
	}
	return values
}

// accumulate is the inner loop of training.
func accumulate(histograms *[4]histogram, rows [][4]uint8, gradients []gradient) {
	gradients = gradients[:len(rows)]
	for i := range rows {
		bins, g, h := &rows[i], int64(gradients[i].g), int64(gradients[i].h)
		a, b, c, d := &histograms[0][bins[0]], &histograms[1][bins[1]], &histograms[2][bins[2]], &histograms[3][bins[3]]
		a.g += g
		a.h += h
		b.g += g
		b.h += h
		c.g += g
		c.h += h
		d.g += g
		d.h += h
	}
}

// accumulatePair is accumulate for a last group that has at most two features.
func accumulatePair(histograms *[2]histogram, rows [][4]uint8, gradients []gradient) {
	gradients = gradients[:len(rows)]
	for i := range rows {
		bins, g, h := &rows[i], int64(gradients[i].g), int64(gradients[i].h)
		a, b := &histograms[0][bins[0]], &histograms[1][bins[1]]
		a.g += g
		a.h += h
		b.g += g
		b.h += h
	}
}

// residuals returns a histogram by residualBin, with the weighted residuals as gradients and the weights as Hessians.
func (r *Replica) residuals(rows []int32) *histogram {
	var h histogram
	o := &r.problem.objective
	for _, row := range rows {
		residual := clamp((float64(r.labels[row])-r.scores[row])/o.labelRange, 1)
		weight := r.layouts[0].gradients[row].h
		bin := &h[residualBin(residual)]
		*bin = bin.plus(sums{int64(residual * float64(weight)), int64(weight)})
	}
	return &h
}

// appendHistogram appends a histogram to a payload. Only the given number of bins and missingBin are valid.
func appendHistogram(dst []int64, tag int, h *histogram, bins int) []int64 {
	start := len(dst)
	dst = slices.Grow(dst, 5+2*(bins+1))
	out, n := dst[start:cap(dst)], 5
	out[0] = int64(tag)
	for w := range 4 {
		var set uint64
		for i, s := range h[min(64*w, bins):min(64*w+64, bins)] {
			used := one(s.h != 0)
			out[n], out[n+1] = s.g, s.h
			set, n = set|uint64(used)<<(i&63), n+2*used
		}
		out[1+w] = int64(set)
	}
	if s := h[missingBin]; s.h != 0 {
		out[n], out[n+1] = s.g, s.h
		out[4], n = out[4]|-1<<63, n+2
	}
	return dst[:start+n]
}
