package forest

import (
	"fmt"
	"unsafe"
)

// A batch is evaluated in tiles of rows and trees, so that both stay in the CPU cache.
const (
	tileKeys  = 8192
	tileSteps = 1024
)

// Raw sets scores, Outputs per row, to the raw scores of rows, which has one value per feature and row. It panics if
// the lengths do not match.
func (p *Predictor) Raw(scores, rows []float64) { raw(p, scores, rows) }

// Raw32 is Raw for rows of float32.
func (p *Predictor) Raw32(scores []float64, rows []float32) { raw(p, scores, rows) }

// Predict is Raw followed by the link function.
func (p *Predictor) Predict(predictions, rows []float64) {
	raw(p, predictions, rows)
	p.forest.ApplyLink(predictions)
}

// Predict32 is Predict for rows of float32.
func (p *Predictor) Predict32(predictions []float64, rows []float32) {
	raw(p, predictions, rows)
	p.forest.ApplyLink(predictions)
}

func raw[T float32 | float64](p *Predictor, scores []float64, rows []T) {
	numFeatures, numOutputs := len(p.forest.Features), p.forest.Outputs()
	numRows := len(scores) / numOutputs
	if len(scores) != numRows*numOutputs || len(rows) != numRows*numFeatures {
		panic(fmt.Sprintf("forest: %d scores and %d values for %d outputs and %d features", len(scores), len(rows), numOutputs, numFeatures))
	}
	clear(scores)
	numKeys := max(len(p.inputs), 1) // A leaf reads key 0.
	tileRows := min(max(tileKeys/numKeys, 16), numRows)
	keys := make([]uint64, 0, 128) // A single row usually fits on the stack.
	keys = append(keys, make([]uint64, tileRows*numKeys)...)
	for first := 0; first < numRows; first += tileRows {
		count := min(tileRows, numRows-first)
		for r := range count {
			row, rowKeys := rows[(first+r)*numFeatures:], keys[r*numKeys:]
			for i := range p.inputs {
				if in := &p.inputs[i]; in.isSet {
					rowKeys[i] = in.categoryKey(float64(row[in.feature]))
				} else {
					rowKeys[i] = in.numberKey(float64(row[in.feature]))
				}
			}
		}
		for groups := p.groups; len(groups) > 0; {
			size := 1
			for numSteps := groups[0].numSteps; size < len(groups) && numSteps < tileSteps; size++ {
				numSteps += groups[size].numSteps
			}
			for r := range count {
				p.addGroups(scores[(first+r)*numOutputs:][:numOutputs], &keys[r*numKeys], groups[:size])
			}
			groups = groups[size:]
		}
	}
	for r := range numRows {
		for i, base := range p.forest.Base {
			scores[r*numOutputs+i] += base
		}
		if o := p.forest.Offset; o != nil {
			scores[r] += o.Of(float32(rows[r*numFeatures+o.Feature]))
		}
	}
}

// addGroups adds the leaves that one row reaches to its scores, in the order of the trees.
func (p *Predictor) addGroups(scores []float64, keys *uint64, groups []group) {
	for i := range groups {
		g := &groups[i]
		at := g.roots
		if g.hasSets {
			walkSets(&at, &p.steps[0], keys, &p.sets[0])
		} else {
			walk(&at, &p.steps[0], keys)
		}
		if !g.hasVectors {
			for lane := range at { // An unused lane adds 0.
				scores[g.outputs[lane]] += p.values[at[lane]]
			}
			continue
		}
		for lane := range g.trees {
			t := &g.trees[lane]
			for j, value := range t.Leaf(int(p.leaves[at[lane]])) {
				scores[t.Output+j] += value
			}
		}
	}
}

// element returns &array[i] without a bounds check. Compile derives every index from a validated forest.
func element[T any](array *T, i uint32) *T {
	return (*T)(unsafe.Add(unsafe.Pointer(array), uintptr(i)*unsafe.Sizeof(*array)))
}

// walk advances each lane to its leaf. A split moves a lane to a higher index, so the sum of the indices stops changing
// when all have arrived.
func walk(at *[lanes]uint32, steps *step, keys *uint64) {
	next := func(i uint32) uint32 {
		s := element(steps, i)
		return s.next + bit(*element(keys, s.input) > s.threshold)
	}
	a := at[0]
	b := at[1]
	c := at[2]
	d := at[3]
	e := at[4]
	f := at[5]
	g := at[6]
	h := at[7]
	for sum, previous := uint32(0), uint32(1); sum != previous; sum, previous = a+b+c+d+e+f+g+h, sum {
		a, b, c, d, e, f, g, h = next(a), next(b), next(c), next(d), next(e), next(f), next(g), next(h)
	}
	*at = [lanes]uint32{a, b, c, d, e, f, g, h}
}

// walkSets is walk for trees that have category splits.
func walkSets(at *[lanes]uint32, steps *step, keys, sets *uint64) {
	next := func(i uint32) uint32 {
		s := element(steps, i)
		key := *element(keys, s.input)
		position := s.set + uint32(key)&s.mask
		return s.next + bit(key > s.threshold) + uint32(*element(sets, position/64)>>(position%64))&1
	}
	a := at[0]
	b := at[1]
	c := at[2]
	d := at[3]
	e := at[4]
	f := at[5]
	g := at[6]
	h := at[7]
	for sum, previous := uint32(0), uint32(1); sum != previous; sum, previous = a+b+c+d+e+f+g+h, sum {
		a, b, c, d, e, f, g, h = next(a), next(b), next(c), next(d), next(e), next(f), next(g), next(h)
	}
	*at = [lanes]uint32{a, b, c, d, e, f, g, h}
}
