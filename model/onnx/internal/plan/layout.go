package plan

import (
	"cmp"
	"slices"
)

// axis is size elements that lie stride apart. A stride of 0 repeats one element.
type axis struct{ size, stride int }

// dimension is the axes of a dimension, from the outermost. It has several if a reshape has merged dimensions that are not adjacent
// in memory, and none if its size is 1.
type dimension []axis

func size(shape []int) int {
	n := 1
	for _, d := range shape {
		n *= d
	}
	return n
}

// along returns a dimension with one stride.
func along(size, stride int) dimension { return dimension{}.with(axis{size, stride}) }

// with returns d with a further, inner axis. It merges the axes where possible, so that equal layouts have equal axes.
func (d dimension) with(inner axis) dimension {
	switch last := len(d) - 1; {
	case inner.size == 1:
		return d
	case last >= 0 && d[last].stride == inner.size*inner.stride:
		return append(slices.Clone(d[:last]), axis{d[last].size * inner.size, inner.stride})
	}
	return append(slices.Clip(d), inner)
}

// stride returns the stride of the innermost axis, or 0.
func (d dimension) stride() int {
	if len(d) == 0 {
		return 0
	}
	return d[len(d)-1].stride
}

// isConsecutive reports whether the elements follow each other in memory.
func (d dimension) isConsecutive() bool { return len(d) == 0 || (len(d) == 1 && d[0].stride == 1) }

// isRepeated reports whether all elements are the same one.
func (d dimension) isRepeated() bool { return len(d) <= 1 && d.stride() == 0 }

// offsetOf returns the distance of element i from the first.
func (d dimension) offsetOf(i int) (offset int) {
	if len(d) == 1 {
		return i * d[0].stride
	}
	for _, x := range slices.Backward(d) {
		offset += i % x.size * x.stride
		i /= x.size
	}
	return offset
}

// merged returns the dimension that has the elements of all dims.
func merged(dims []dimension) (all dimension) {
	for _, d := range dims {
		for _, x := range d {
			all = all.with(x)
		}
	}
	return all
}

// divide is the inverse of merged. ok is false if a dimension would end within an axis that it does not divide.
func (d dimension) divide(shape []int) (dims []dimension, ok bool) {
	dims, d = make([]dimension, len(shape)), slices.Clone(d)
	for i, n := range shape {
		for n > 1 {
			x := d[0]
			switch {
			case n%x.size == 0:
				d = d[1:]
			case x.size%n == 0:
				d[0].size /= n
				x = axis{n, x.stride * d[0].size}
			default:
				return nil, false
			}
			dims[i], n = dims[i].with(x), n/x.size
		}
	}
	return dims, true
}

func rowMajor(shape []int) []dimension {
	dims, stride := make([]dimension, len(shape)), 1
	for i, n := range slices.Backward(shape) {
		dims[i] = along(n, stride)
		stride *= n
	}
	return dims
}

func equalLayouts(a, b []dimension) bool { return slices.EqualFunc(a, b, slices.Equal) }

// offsets has a distance in the result of an instruction, and in its two operands.
type offsets [3]int

// loop is an axis that a result and its operands have in common.
type loop struct {
	size    int
	strides offsets
}

// zip returns the loops of each dimension for two operands of one shape. y may be nil. ok is false if their axes do not nest.
func zip(x, y []dimension) (dims [][]loop, ok bool) {
	dims = make([][]loop, len(x))
	for i := range x {
		a := slices.Clone(x[i])
		b := a.repeated()
		if y != nil {
			b = slices.Clone(y[i])
		}
		for len(a) > 0 {
			inA, inB := a[len(a)-1], b[len(b)-1]
			n := min(inA.size, inB.size)
			if max(inA.size, inB.size)%n != 0 {
				return nil, false
			}
			dims[i] = append(dims[i], loop{n, offsets{0, inA.stride, inB.stride}})
			a, b = a[:len(a)-1].with(axis{inA.size / n, inA.stride * n}), b[:len(b)-1].with(axis{inB.size / n, inB.stride * n})
		}
		slices.Reverse(dims[i])
	}
	return dims, true
}

// repeated returns a dimension of the same size that repeats one element.
func (d dimension) repeated() (r dimension) {
	for _, x := range d {
		r = r.with(axis{x.size, 0})
	}
	return r
}

// layOut chooses the layout of a result that has inner values for each element of the zipped operands. The result repeats where
// both operands do, so nothing is computed twice. It takes the order of an operand that repeats nowhere else, if there is one. loops
// cover the distinct elements, in that order.
func layOut(zipped [][]loop, inner int) (dims []dimension, loops []loop) {
	var varying []*loop
	for _, d := range zipped {
		for i := range d {
			if d[i].strides != (offsets{}) {
				varying = append(varying, &d[i])
			}
		}
	}
	for operand := 1; operand <= 2; operand++ {
		if !slices.ContainsFunc(varying, func(l *loop) bool { return l.strides[operand] == 0 }) {
			slices.SortStableFunc(varying, func(a, b *loop) int { return cmp.Compare(b.strides[operand], a.strides[operand]) })
			break
		}
	}
	for _, l := range slices.Backward(varying) {
		l.strides[0] = inner
		inner *= l.size
	}
	dims = make([]dimension, len(zipped))
	for i, d := range zipped {
		for _, l := range d {
			dims[i] = dims[i].with(axis{l.size, l.strides[0]})
		}
	}
	for _, l := range varying {
		loops = append(loops, *l)
	}
	return dims, coalesce(loops)
}

// coalesce merges neighboring loops that all arrays traverse evenly, and drops those of one iteration.
func coalesce(loops []loop) (fewer []loop) {
	for _, l := range loops {
		spans := offsets{l.size * l.strides[0], l.size * l.strides[1], l.size * l.strides[2]}
		switch last := len(fewer) - 1; {
		case l.size == 1:
		case last >= 0 && fewer[last].strides == spans:
			fewer[last] = loop{fewer[last].size * l.size, l.strides}
		default:
			fewer = append(fewer, l)
		}
	}
	return fewer
}

// cutInner removes the innermost loop. Without one, it returns a single iteration over consecutive elements.
func cutInner(loops []loop) (outer []loop, inner loop) {
	if len(loops) == 0 {
		return nil, loop{1, offsets{1, 1, 1}}
	}
	return loops[:len(loops)-1], loops[len(loops)-1]
}

// cutRows removes the loop that a kernel takes as its rows: the innermost, unless that is short and another is longer.
func cutRows(loops []loop) (outer []loop, rows loop) {
	const enoughRows = 7
	best := len(loops) - 1
	if best < 0 {
		return nil, loop{size: 1}
	}
	for i := best - 1; i >= 0 && loops[best].size < enoughRows; i-- {
		if loops[i].size > loops[best].size {
			best = i
		}
	}
	return slices.Concat(loops[:best], loops[best+1:]), loops[best]
}

// each calls visit with the offsets of every iteration of nested loops, starting from at.
func each(loops []loop, at offsets, visit func(offsets)) {
	if len(loops) == 0 {
		visit(at)
		return
	}
	l := &loops[0]
	for range l.size {
		if len(loops) == 1 {
			visit(at)
		} else {
			each(loops[1:], at, visit)
		}
		at = offsets{at[0] + l.strides[0], at[1] + l.strides[1], at[2] + l.strides[2]}
	}
}
