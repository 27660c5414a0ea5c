package plan

import (
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// Linear multiplies each run of the last dimension with the weights, and adds the bias, which may be nil. The product is the sum of
// the products of fixed segments of the run, so a segment that is shared is multiplied once (PL2).
func (b *Builder) Linear(x *Array, w *Weights, bias *Array) *Array {
	last := len(x.shape) - 1
	if x.shape[last] != w.rows {
		panic(fmt.Sprintf("the input has %d features, but the weights expect %d", x.shape[last], w.rows))
	}
	if b.Learns {
		w.learnCuts(x)
	}
	return b.ByRows(x, func(x *Array) (sum *Array) {
		first := 0
		for _, end := range append(w.cuts, w.rows) {
			sum = b.addProduct(sum, b.Slice(x, last, first, end-first, 1), w, first)
			if first == 0 && bias != nil {
				sum = b.Combine(kernel.Plus, sum, bias)
			}
			first = end
		}
		return sum
	})
}

// addProduct returns the product of x with the rows of w from first on, added to sum. sum may be nil, and is unusable afterward.
func (b *Builder) addProduct(sum, x *Array, w *Weights, first int) *Array {
	last := len(x.shape) - 1
	shape := with(x.shape, last, w.cols)
	if x.isEmpty() || w.cols == 0 {
		return filled(shape, 0)
	}
	x = b.denseFrom(x, last)
	zipped, _ := zip(x.dims[:last], nil)
	dims, loops := layOut(zipped, w.cols)
	dims = append(dims, along(w.cols, 1))
	taps := []tap{{row: first, depth: x.shape[last]}}
	if sum != nil && equalLayouts(sum.dims, dims) && (x.isShared() || !sum.isShared()) {
		b.emitProduct(kernel.AddLast, sum, x, w, loops, taps, 0)
		return sum
	}
	product := b.allocate(shape, dims, x, w.values)
	b.emitProduct(kernel.Replace, product, x, w, loops, taps, 0)
	if sum == nil {
		return product
	}
	return b.Combine(kernel.Plus, product, sum)
}

// tap is a run of depth inputs, at an offset from those of the first tap, and the first row of their weights.
type tap struct{ offset, depth, row int }

// emitProduct computes the outputs for each iteration of the loops. Their chains run through all taps. The inputs of each group
// are groupStride after those of the previous one.
func (b *Builder) emitProduct(mode kernel.Accumulation, result, x *Array, w *Weights, loops []loop, taps []tap, groupStride int) {
	const maxRows = 256 // Their inputs stay in the cache from one panel to the next.
	outer, rows := cutRows(loops)
	mayHaveZeros := w.inStrips > 0 && w.isFinite && len(outer) == 0 && taps[0].depth == w.rows
	b.emit(result, func(f *Frame) {
		to, from, weights := f.at(result), f.at(x), f.at(w.values)
		for row := 0; row < rows.size; row += maxRows {
			m := min(maxRows, rows.size-row)
			panels := w.panels
			if mayHaveZeros && kernel.StripProduct(m, w.inStrips, w.rows, kernel.Rows{Data: from[row*rows.strides[1]:], Stride: rows.strides[1]},
				weights[:w.rows*w.inStrips], kernel.Rows{Data: to[row*rows.strides[0]:], Stride: rows.strides[0]}) {
				panels = panels[w.inStrips/kernel.PanelWidth:]
			}
			for _, p := range panels {
				start := offsets{row*rows.strides[0] + p.column, row*rows.strides[1] + p.column/(w.cols/w.groups)*groupStride}
				each(outer, start, func(at offsets) {
					mode := mode
					for _, t := range taps {
						kernel.PanelProduct(mode, m, p.width, t.depth,
							kernel.Rows{Data: from[at[1]+t.offset:], Stride: rows.strides[1]},
							kernel.Rows{Data: weights[p.offset+t.row*p.stride:], Stride: p.stride},
							kernel.Rows{Data: to[at[0]:], Stride: rows.strides[0]})
						mode = kernel.Continue
					}
				})
			}
		}
	}, x, w.values)
}

// Window is the geometry of a convolution without padding, as pairs of a height and a width.
type Window struct{ Size, Stride, Dilation, Out [2]int }

// Convolve convolves images of the shape [records, height, width, channels]. The rows of w are ordered by height, width and then
// channel. Each group of its columns sees only its share of the channels.
func (b *Builder) Convolve(x *Array, w *Weights, window Window) *Array {
	shape := []int{x.shape[0], window.Out[0], window.Out[1], w.cols}
	if x.isEmpty() || size(shape) == 0 {
		return filled(shape, 0)
	}
	x = b.denseFrom(x, 1)
	channels := x.shape[3]
	line, depth := x.shape[2]*channels, channels/w.groups
	var taps []tap
	for i := range window.Size[0] * window.Size[1] {
		t := tap{offset: i/window.Size[1]*window.Dilation[0]*line + i%window.Size[1]*window.Dilation[1]*channels, depth: depth, row: i * depth}
		if last := len(taps) - 1; last >= 0 && w.groups == 1 && taps[last].offset+taps[last].depth == t.offset {
			taps[last].depth += depth
		} else {
			taps = append(taps, t)
		}
	}
	zipped, _ := zip(x.dims[:1], nil)
	dims, loops := layOut(zipped, size(shape[1:]))
	loops = coalesce(append(loops,
		loop{shape[1], offsets{shape[2] * w.cols, window.Stride[0] * line}}, loop{shape[2], offsets{w.cols, window.Stride[1] * channels}}))
	result := b.allocate(shape, append(dims, rowMajor(shape[1:])...), x, w.values)
	if !w.isDepthwise() || depth > 1 {
		b.emitProduct(kernel.Replace, result, x, w, loops, taps, depth)
		return result
	}
	outer, rows := cutInner(loops)
	b.emit(result, func(f *Frame) {
		to, from, weights := f.at(result), f.at(x), f.at(w.values)
		each(outer, offsets{}, func(at offsets) {
			sums := kernel.Rows{Data: to[at[0]:][:rows.size*channels], Stride: channels}
			clear(sums.Data)
			for _, t := range taps {
				kernel.MultiplyAddRows(sums, kernel.Rows{Data: from[at[1]+t.offset:], Stride: rows.strides[1]}, weights[t.row*channels:][:channels], rows.size)
			}
		})
	}, x, w.values)
	return result
}

// MatMul multiplies the matrices in the last two dimensions, and broadcasts the others.
func (b *Builder) MatMul(x, y *Array) *Array {
	rankX, rankY := len(x.shape), len(y.shape)
	m, k, n := x.shape[rankX-2], x.shape[rankX-1], y.shape[rankY-1]
	batch, ok := BroadcastShape(x.shape[:rankX-2], y.shape[:rankY-2])
	if !ok || y.shape[rankY-2] != k {
		panic(fmt.Sprintf("incompatible shapes %v and %v", x.shape, y.shape))
	}
	shape := slices.Concat(batch, []int{m, n})
	if k == 0 || size(shape) == 0 {
		return filled(shape, 0)
	}
	x, left := b.matrices(x)
	y, right := b.matrices(y)
	x, y = x.expanded(slices.Concat(batch, []int{m, k})), y.expanded(slices.Concat(batch, []int{k, n}))
	zipped, ok := zip(x.dims[:len(batch)], y.dims[:len(batch)])
	if !ok {
		return b.MatMul(b.Dense(x), y)
	}
	dims, loops := layOut(zipped, m*n)
	if outer, inner := cutInner(loops); !left.isTransposed && inner.strides == (offsets{m * n, m * left.stride, 0}) {
		loops, m = outer, m*inner.size // These matrices share their right factor.
	}
	result := b.allocate(shape, append(dims, rowMajor(shape[len(batch):])...), x, y)
	b.emit(result, func(f *Frame) {
		to, a, c := f.at(result), f.at(x), f.at(y)
		each(loops, offsets{}, func(at offsets) {
			kernel.Product(left.isTransposed, right.isTransposed, m, n, k, a[at[1]:], left.stride, c[at[2]:], right.stride, to[at[0]:], n)
		})
	}, x, y)
	return result
}

// matrixLayout describes a factor of kernel.Product.
type matrixLayout struct {
	isTransposed bool
	stride       int
}

// matrices returns a view of a whose last two dimensions have a matrixLayout.
func (b *Builder) matrices(a *Array) (*Array, matrixLayout) {
	a = b.joined(a)
	for _, isTransposed := range []bool{false, true} {
		outer, inner := len(a.shape)-2, len(a.shape)-1
		if isTransposed {
			outer, inner = inner, outer
		}
		if d := a.dims[outer]; a.dims[inner].isConsecutive() && (len(d) == 0 || (len(d) == 1 && d.stride() >= a.shape[inner])) {
			return a, matrixLayout{isTransposed, max(d.stride(), a.shape[inner])}
		}
	}
	return b.matrices(b.rearranged(a, len(a.shape)-2))
}
