package boost

import "slices"

// scratch holds a replica's reusable buffers.
type scratch struct {
	all, sample []int32       // the roots of the row indexes
	histograms  [][]histogram // unused sets of histograms
}

// resize returns a slice of length n with arbitrary contents. It reuses s if possible.
func resize[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }

// rowIndex lists the rows of each leaf of a growing tree, in ascending or descending order.
type rowIndex struct {
	nodes []span
	// A node's children occupy the node's range in the other buffer, so a split moves each row only once.
	buffers [2][]int32
}

// span is the rows of a node, and their place in the buffers.
type span struct {
	rows         []int32
	start, depth int
}

// reset leaves only a root. It retains the rows, which must be ascending, but does not modify them.
func (x *rowIndex) reset(rows []int32) {
	x.nodes = append(x.nodes[:0], span{rows: rows})
	for i, buffer := range x.buffers {
		x.buffers[i] = resize(buffer, len(rows))
	}
}

func (x *rowIndex) of(leaf int) []int32 { return x.nodes[leaf].rows }

// divide adds the two children of a leaf.
func (x *rowIndex) divide(leaf int, column []uint8, goesLeft *[256]uint8) {
	parent := x.nodes[leaf]
	rows := x.buffers[parent.depth%2][parent.start:][:len(parent.rows)]
	n := partition(rows, parent.rows, column, goesLeft)
	x.nodes = append(x.nodes, span{rows[:n], parent.start, parent.depth + 1}, span{rows[n:], parent.start + n, parent.depth + 1})
}

// partition fills dst from the start with the rows that go left, and from the end with the other rows. It returns the
// number of rows that go left. It does not branch on the data, because such a branch would often be mispredicted.
func partition(dst, rows []int32, column []uint8, goesLeft *[256]uint8) (left int) {
	right := len(dst) - 1
	for _, row := range rows {
		dst[left], dst[right] = row, row
		step := int(goesLeft[column[row]])
		left, right = left+step, right+step-1
	}
	return left
}

// layout is a replica's view of one tree of the current round.
type layout struct {
	sampled, others rowIndex // the rows that the tree is fitted to, and those that it only scores
	gradients       []gradient
	squares         squares             // the squares of the gradients, if there are categories
	histograms      map[int][]histogram // by node, for each sampled feature; they cover only this replica's rows
	stale           bool                // whether histograms belongs to an earlier round
}

func (l *layout) reset(sampled, others []int32) {
	l.sampled.reset(sampled)
	l.others.reset(others)
	l.stale = true
}

// follow applies the splits of t that l lacks.
func (l *layout) follow(t tree, columns [][]uint8) {
	for len(l.sampled.nodes) < len(t) {
		parent := t[len(l.sampled.nodes)].parent
		split := &t[parent].split
		var goesLeft [256]uint8
		for bin := range goesLeft {
			goesLeft[bin] = uint8(one(split.left.has(uint8(bin))))
		}
		l.sampled.divide(parent, columns[split.feature], &goesLeft)
		l.others.divide(parent, columns[split.feature], &goesLeft)
	}
}

// addValues adds the value of each row's leaf to scores[row*stride].
func (l *layout) addValues(t tree, scores []float64, stride int) {
	for i := range t {
		if t[i].left != 0 {
			continue
		}
		value := float64(t[i].value)
		for _, rows := range [2][]int32{l.sampled.of(i), l.others.of(i)} {
			for _, row := range rows {
				scores[int(row)*stride] += value
			}
		}
	}
}
