package plan

import (
	"cmp"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// Dense returns a in row-major order.
func (b *Builder) Dense(a *Array) *Array { return b.denseFrom(a, 0) }

// denseFrom returns a with the dimensions from dim on in row-major order.
func (b *Builder) denseFrom(a *Array, dim int) *Array {
	a = b.joined(a)
	if a.isEmpty() || merged(a.dims[dim:]).isConsecutive() {
		return a
	}
	return b.rearranged(a, dim)
}

// rearranged returns a row-major copy of a view. The dimensions before dim keep repeating where they do in a.
func (b *Builder) rearranged(a *Array, dim int) *Array {
	dims, stride := rowMajor(a.shape), size(a.shape[dim:])
	for i := dim - 1; i >= 0; i-- {
		axes := slices.Clone(a.dims[i])
		for j, x := range slices.Backward(axes) {
			if x.stride != 0 {
				axes[j].stride = stride
				stride *= x.size
			}
		}
		dims[i] = merged([]dimension{axes})
	}
	return b.copyAs(dims, a)
}

// copyAs returns a copy of a view with the given layout.
func (b *Builder) copyAs(dims []dimension, a *Array) *Array {
	result := b.allocate(a.shape, dims, a)
	b.copyTo(result, a)
	return result
}

// copyTo fills a view of a new buffer. Its axes must nest with those of src, and repeat only where they do.
func (b *Builder) copyTo(dst, src *Array) {
	zipped, _ := zip(dst.dims, src.dims)
	var loops []loop
	for _, l := range slices.Concat(zipped...) {
		if l.strides[1] != 0 {
			loops = append(loops, loop{l.size, offsets{l.strides[1], l.strides[2]}})
		}
	}
	slices.SortFunc(loops, func(x, y loop) int { return cmp.Compare(y.strides[0], x.strides[0]) })
	outer, cols := cutInner(coalesce(loops))
	outer, rows := cutRows(outer)
	b.emit(dst, func(f *Frame) {
		to, from := f.at(dst), f.at(src)
		each(outer, offsets{}, func(at offsets) { copyMatrix(to[at[0]:], from[at[1]:], rows, cols) })
	}, src)
}

func copyMatrix(to, from []float32, rows, cols loop) {
	toStep, fromStep := cols.strides[0], cols.strides[1]
	if toStep == 1 && fromStep == 1 {
		kernel.CopyRows(kernel.Rows{Data: to, Stride: rows.strides[0]}, kernel.Rows{Data: from, Stride: rows.strides[1]}, rows.size, cols.size)
		return
	}
	if cols.size < rows.size && cols.size < 8 { // A short inner loop is mostly overhead.
		rows, cols = cols, rows
		toStep, fromStep = cols.strides[0], cols.strides[1]
	}
	for r := range rows.size {
		i, j := r*rows.strides[0], r*rows.strides[1]
		for range cols.size {
			to[i] = from[j]
			i, j = i+toStep, j+fromStep
		}
	}
}

// Pad returns a in row-major order, with before[i] and after[i] copies of fill at the ends of dimension i. a must not be empty.
func (b *Builder) Pad(a *Array, before, after []int, fill float32) *Array {
	a = b.joined(a)
	shape := slices.Clone(a.shape)
	for i := range shape {
		shape[i] += before[i] + after[i]
	}
	if slices.Equal(shape, a.shape) {
		return a
	}
	dims := rowMajor(shape)
	if before[0]+after[0] == 0 && a.dims[0].isRepeated() {
		dims[0] = a.dims[0]
	}
	result := b.allocate(shape, dims, a)
	inner := result
	for dim, n := range a.shape {
		for _, border := range []*Array{b.Slice(inner, dim, 0, before[dim], 1), b.Slice(inner, dim, before[dim]+n, after[dim], 1)} {
			if !border.isEmpty() {
				b.copyTo(border, filled(border.shape, fill))
			}
		}
		inner = b.Slice(inner, dim, before[dim], n, 1)
	}
	b.copyTo(inner, a)
	return result
}

// Indices are the positions that Take selects. A negative one counts from the end.
type Indices struct {
	Count int
	// Get returns valid positions.
	Get func(*Frame) []int64
	// IsConstant is set if they are the same in every run.
	IsConstant bool
}

// Take returns the elements of a dimension that the indices select.
func (b *Builder) Take(a *Array, dim int, indices Indices) *Array {
	shape := with(a.shape, dim, indices.Count)
	if size(shape) == 0 {
		return Constant(shape, nil)
	}
	a = b.joined(a)
	// The result has a run of consecutive elements of a for each index, and the other loops outside.
	zipped, _ := zip(with(a.dims, dim, nil), nil)
	dims, outer := layOut(zipped, 1)
	run := 1
	if rest, inner := cutInner(outer); inner.strides[1] == 1 {
		outer, run = rest, inner.size
	}
	spread := func(stride int) int {
		if stride < run {
			return stride
		}
		return stride * indices.Count
	}
	for i := range outer {
		outer[i].strides[0] = spread(outer[i].strides[0])
	}
	for i, d := range zipped {
		dims[i] = nil
		for _, l := range d {
			dims[i] = dims[i].with(axis{l.size, spread(l.strides[0])})
		}
	}
	dims[dim] = along(indices.Count, run)
	result := b.allocate(shape, dims, a)
	result.buffer.isShared = result.buffer.isShared && indices.IsConstant

	locate := func(f *Frame, sources []int) []int {
		for _, i := range indices.Get(f) {
			if i < 0 {
				i += int64(a.shape[dim])
			}
			sources = append(sources, a.dims[dim].offsetOf(int(i)))
		}
		return sources
	}
	var constant []int
	if indices.IsConstant {
		constant = locate(b.frame, nil)
	}
	b.emit(result, func(f *Frame) {
		to, from, sources := f.at(result), f.at(a), constant
		if sources == nil {
			f.offsets = locate(f, f.offsets[:0])
			sources = f.offsets
		}
		each(outer, offsets{}, func(at offsets) { takeRuns(to[at[0]:], from[at[1]:], sources, run) })
	}, a)
	return result
}

func takeRuns(to, from []float32, sources []int, run int) {
	if run == 1 {
		for i, source := range sources {
			to[i] = from[source]
		}
		return
	}
	for i, source := range sources {
		copy(to[i*run:][:run], from[source:])
	}
}
