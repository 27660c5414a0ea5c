package forest

import (
	"fmt"
	"math"
	"slices"
	"unsafe"
)

// Predictor evaluates a forest. It is safe for concurrent use.
//
// Branch mispredictions dominate a plain tree walk, so Predictor has no branch that depends on one split. It first
// encodes a row as integer keys in which missing values are already resolved. A split is then a comparison whose result
// is added to an index, and several trees are walked at once to hide the latency of the loads.
type Predictor struct {
	forest *Forest
	// inputs defines the keys of a row.
	inputs []input
	// steps holds the nodes of all trees. The two children of a split are adjacent.
	steps []step
	// values holds, for each step that is a leaf, its value. For a vector leaf, leaves holds its index in Tree.Nodes.
	values []float64
	leaves []int32
	groups []group
	// sets holds the bitsets of the category splits. Bit 0 is clear, for the other steps.
	sets []uint64
	// unexplainable is the reason why Contributions fails. If it is nil, rule integrates the polynomials of every tree.
	unexplainable error
	rule          []quadraturePoint
}

// step is a compiled node. The walk continues at next, or at next+1 if the row's key exceeds threshold or has its bit
// in the set. A leaf continues at itself.
type step struct {
	threshold uint64
	input     uint32
	next      uint32
	// The bit of a key is set + key&mask. Both are 0 unless the step is a category split.
	set, mask uint32
}

// lanes is the number of trees that are walked at once. More would not fit in the registers of amd64.
const lanes = 8

// group is up to lanes consecutive trees. Unused lanes start at step 0, which is a leaf.
type group struct {
	roots   [lanes]uint32
	outputs [lanes]int32
	trees   []Tree
	// numSteps measures the group's share of the CPU cache.
	numSteps            int
	hasSets, hasVectors bool
}

// input is one encoding of a feature. A feature has several if its splits treat missing values differently.
type input struct {
	encoding
	// missing is the key of a missing number: below or above every threshold.
	missing uint64
	// codes lists the categories that any split on the feature mentions, in increasing order. The key of codes[i] is
	// firstCodeKey+i, so the size of a bitset does not depend on the magnitude of the codes.
	codes []int32
	// keys holds the key of each small code, which saves a binary search.
	keys []uint32
}

type encoding struct {
	feature                           int32
	isSet, missingLeft, zeroIsMissing bool
}

// The keys of a categorical input.
const (
	missingKey = iota
	otherKey
	firstCodeKey
)

// maxSetBits limits the bitsets of a forest to 256 MiB.
const maxSetBits = 1 << 31

// Compile validates the forest and prepares it for evaluation. The forest must not be modified afterwards.
func (f *Forest) Compile() (*Predictor, error) {
	if err := f.Validate(); err != nil {
		return nil, err
	}
	p := &Predictor{forest: f, steps: []step{{threshold: math.MaxUint64}}, values: []float64{0}, leaves: []int32{0}, sets: []uint64{0}}
	inputs, err := p.defineInputs()
	if err != nil {
		return nil, err
	}
	for trees := range slices.Chunk(f.Trees, lanes) {
		g := group{trees: trees}
		numSteps := len(p.steps)
		numWords := len(p.sets)
		for i := range trees {
			g.roots[i], g.outputs[i] = p.addTree(&trees[i], inputs), int32(trees[i].Output)
			g.hasVectors = g.hasVectors || trees[i].Width > 0
		}
		g.numSteps, g.hasSets = len(p.steps)-numSteps, len(p.sets) > numWords
		p.groups = append(p.groups, g)
	}
	p.rule, p.unexplainable = f.explanationRule()
	return p, nil
}

func encodingOf(n *Node) encoding {
	if len(n.Categories) > 0 {
		return encoding{feature: n.Feature, isSet: true}
	}
	return encoding{feature: n.Feature, missingLeft: n.MissingLeft, zeroIsMissing: n.ZeroIsMissing}
}

// defineInputs sets p.inputs, and returns the index of each.
func (p *Predictor) defineInputs() (map[encoding]uint32, error) {
	indices := make(map[encoding]uint32)
	numSplits := make(map[encoding]int64)
	for _, t := range p.forest.Trees {
		for i := range t.Nodes {
			if n := &t.Nodes[i]; !n.IsLeaf() {
				e := encodingOf(n)
				numSplits[e]++
				if numSplits[e] == 1 {
					indices[e] = uint32(len(p.inputs))
					p.inputs = append(p.inputs, input{encoding: e})
					if !e.missingLeft {
						p.inputs[indices[e]].missing = math.MaxUint64
					}
				}
				in := &p.inputs[indices[e]]
				in.codes = append(in.codes, n.Categories...)
			}
		}
	}
	var numBits int64
	for i := range p.inputs {
		in := &p.inputs[i]
		if !in.isSet {
			continue
		}
		slices.Sort(in.codes)
		in.codes = slices.Clone(slices.Compact(in.codes))
		in.keys = slices.Repeat([]uint32{otherKey}, 8*len(in.codes))
		for j, code := range in.codes {
			if int(code) < len(in.keys) {
				in.keys[code] = uint32(firstCodeKey + j)
			}
		}
		numBits += numSplits[in.encoding] * int64(64*in.setWords())
		if numBits > maxSetBits {
			return nil, fmt.Errorf("the category splits exceed the limit of %d MiB; use fewer categories or trees", maxSetBits>>23)
		}
	}
	return indices, nil
}

func (in *input) setWords() int { return (firstCodeKey + len(in.codes) + 63) / 64 }

// addTree appends the steps of a tree, and returns the index of its root.
func (p *Predictor) addTree(t *Tree, inputs map[encoding]uint32) uint32 {
	root := uint32(len(p.steps))
	compiled := make([]step, len(t.Nodes))
	order := []int32{0} // the node of each step; a shared child appears once per parent
	for i := range t.Nodes {
		n := &t.Nodes[i]
		if n.IsLeaf() {
			continue
		}
		s := step{threshold: orderedKey(n.Threshold), input: inputs[encodingOf(n)], next: root + uint32(len(order))}
		if len(n.Categories) > 0 {
			s.threshold, s.set, s.mask = math.MaxUint64, p.addSet(n, &p.inputs[s.input]), math.MaxUint32
			order = append(order, n.Right, n.Left)
		} else {
			order = append(order, n.Left, n.Right)
		}
		compiled[i] = s
	}
	for _, i := range order {
		if t.Nodes[i].IsLeaf() {
			compiled[i] = step{threshold: math.MaxUint64, next: uint32(len(p.steps))}
		}
		p.steps = append(p.steps, compiled[i])
		p.values = append(p.values, t.Nodes[i].Value)
		p.leaves = append(p.leaves, i)
	}
	return root
}

// addSet appends the bitset of the keys that a split sends left, and returns the position of its first bit.
func (p *Predictor) addSet(n *Node, in *input) uint32 {
	start := len(p.sets)
	p.sets = append(p.sets, make([]uint64, in.setWords())...)
	p.sets[start] = uint64(bit(n.MissingLeft)) << missingKey
	for _, code := range n.Categories {
		key := in.categoryKey(float64(code))
		p.sets[start+int(key/64)] |= 1 << (key % 64)
	}
	return uint32(64 * start)
}

// numberKey encodes a value for threshold splits.
func (in *input) numberKey(x float64) uint64 {
	if x != x || (in.zeroIsMissing && math.Abs(x) <= ZeroBand) {
		return in.missing
	}
	return orderedKey(x)
}

// categoryKey encodes a value for category splits.
func (in *input) categoryKey(x float64) uint64 {
	switch code, ok := asCode(x); {
	case x != x:
		return missingKey
	case ok && int(code) < len(in.keys):
		return uint64(in.keys[code])
	case ok:
		if i, found := slices.BinarySearch(in.codes, code); found {
			return uint64(firstCodeKey + i)
		}
	}
	return otherKey
}

// orderedKey maps numbers to integers of the same order. Both zeros have the same key.
func orderedKey(x float64) uint64 {
	bits := math.Float64bits(x + 0) // -0 + 0 is 0.
	return bits ^ (uint64(int64(bits)>>63) | 1<<63)
}

// bit returns 1 if b is true, and 0 otherwise. It compiles to an instruction without a branch.
func bit(b bool) uint32 {
	if b {
		return 1
	}
	return 0
}

// Forest returns the forest that p evaluates. The caller must not modify it.
func (p *Predictor) Forest() *Forest { return p.forest }

// Bytes estimates the memory use of the predictor and its forest.
func (p *Predictor) Bytes() int64 {
	total := int64(len(p.steps))*int64(unsafe.Sizeof(step{})+unsafe.Sizeof(Node{})+12) + 8*int64(len(p.sets))
	for _, t := range p.forest.Trees {
		total += 8 * int64(len(t.Vectors))
	}
	return total
}
