package boost

import (
	"encoding/binary"
	"slices"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel"
)

// stride returns the length of a row of r.packed.
func (r *Replica) stride() int { return (len(r.features) + 3) &^ 3 }

// pack stores the bins of the sampled features row by row. The rows of a leaf are scattered, so each costs a cache miss,
// which then serves all features. It copies four features at once, and fills the last four by repeating features.
func (r *Replica) pack() {
	stride := r.stride()
	r.packed = resize(r.packed, r.training*stride)
	for start := 0; start < r.training; start += blockRows {
		n := min(blockRows, r.training-start)
		column := func(i int) []uint8 { return r.columns[r.features[i%len(r.features)]][start:][:n] }
		for j := 0; j < stride; j += 4 {
			a, b, c, d, packed := column(j), column(j+1), column(j+2), column(j+3), r.packed[start*stride+j:]
			for i := range a {
				binary.LittleEndian.PutUint32(packed[i*stride:], uint32(a[i])|uint32(b[i])<<8|uint32(c[i])<<16|uint32(d[i])<<24)
			}
		}
	}
}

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
		histograms = make([]histogram, len(r.features))
	}
	for i, f := range r.features {
		clear(histograms[i][:r.problem.bins(f)])
		histograms[i][missingBin] = sums{}
	}
	// The kernel takes the structs sums and gradient as arrays of two elements.
	totals := unsafe.Slice((*[256][2]int64)(unsafe.Pointer(unsafe.SliceData(histograms))), len(histograms))
	pairs := unsafe.Slice((*[2]int32)(unsafe.Pointer(unsafe.SliceData(l.gradients))), len(l.gradients))
	kernel.AddToHistograms(totals, r.packed, r.stride(), pairs, l.sampled.of(node))
	return histograms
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
