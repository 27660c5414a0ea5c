package boost

import "slices"

// scratch holds a replica's reusable buffers.
type scratch struct {
	indices    []int32
	gradients  []gradient
	bins       [][4]uint8
	histograms [][]histogram // unused sets of histograms
}

func (s *scratch) rows(n int) []int32 {
	s.indices = slices.Grow(s.indices[:0], n)
	return s.indices[:n]
}

// rowIndex orders rows so that those of each node of a tree are contiguous and ascending.
type rowIndex struct {
	rows  []int32
	spans [][2]int // by node
}

func (x *rowIndex) reset(rows []int32) {
	x.rows, x.spans = append(x.rows[:0], rows...), append(x.spans[:0], [2]int{0, len(rows)})
}

func (x *rowIndex) of(node int) []int32 { return x.rows[x.spans[node][0]:x.spans[node][1]] }

// divide adds the two children of a node. It has no branch on the data, which would often be mispredicted.
func (x *rowIndex) divide(node int, column []uint8, goesLeft *[256]uint8, s *scratch) {
	rows := x.of(node)
	right, n := s.rows(len(rows)), 0
	for i, row := range rows {
		rows[n], right[i-n] = row, row
		n += int(goesLeft[column[row]])
	}
	copy(rows[n:], right)
	span := x.spans[node]
	x.spans = append(x.spans, [2]int{span[0], span[0] + n}, [2]int{span[0] + n, span[1]})
}

// layout is a replica's view of one tree of the current round.
type layout struct {
	sampled, others rowIndex // the rows that the tree is fitted to, and those that it only scores
	gradients       []gradient
	squares         squares             // of the gradients, if there are categories
	histograms      map[int][]histogram // by node, for each sampled feature; they cover only this replica's rows
	stale           bool                // whether histograms belongs to an earlier round
}

func (l *layout) reset(sampled, others []int32) {
	l.sampled.reset(sampled)
	l.others.reset(others)
	l.stale = true
}

// follow applies the splits of t that l lacks.
func (l *layout) follow(t tree, columns [][]uint8, s *scratch) {
	for len(l.sampled.spans) < len(t) {
		parent := t[len(l.sampled.spans)].parent
		split := &t[parent].split
		var goesLeft [256]uint8
		for bin := range goesLeft {
			goesLeft[bin] = uint8(one(split.left.has(uint8(bin))))
		}
		l.sampled.divide(parent, columns[split.feature], &goesLeft, s)
		l.others.divide(parent, columns[split.feature], &goesLeft, s)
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
