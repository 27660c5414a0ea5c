package optim

import "sort"

// Tensors updates a vector tensor by tensor, as a Control specifies. It counts the updates of each tensor separately,
// which Adam's bias correction needs.
type Tensors struct {
	// Ends has the end of each trained tensor in the flat vector, in ascending order.
	Ends []int
	// Missed counts the updates that left a tensor unchanged. It is part of the optimizer's state.
	Missed map[int]uint64
}

// Update applies an optimizer to the values at position first of the flat vector. baseVersion and version have the same
// meaning as in Optimizer.Step, and the slices have the same meaning as in Optimizer.Update.
func (t *Tensors) Update(o Optimizer, c *Control, baseVersion, version uint64, first int, values []float32, state [][]float32, gradient []float32) {
	if len(t.Ends) == 0 || (c == nil && len(t.Missed) == 0 && o.noDecay == nil) {
		step := o.Step(baseVersion, version)
		step.Update(values, state, gradient)
		return
	}
	var part [maxSlots][]float32
	for tensor, from := t.tensorAt(first), 0; from < len(values); tensor++ {
		to := min(t.Ends[tensor]-first, len(values))
		if !c.isAbsent(tensor) {
			for i := range state {
				part[i] = state[i][from:to]
			}
			o.forTensor(tensor).updateTensor(c.group(tensor), baseVersion+t.Missed[tensor], version, values[from:to], part[:len(state)], gradient[from:to])
		}
		from = to
	}
}

// Count records which tensors within the values [first, end) were left unchanged by the given number of updates: the
// absent tensors, or all tensors if the updates were skipped. Call it after the calls to Update for a control.
func (t *Tensors) Count(c *Control, first, end int, updates uint64, skipped bool) {
	if c == nil || first >= end {
		return
	}
	// Without groups, a skipped step still counts as an update, as it does without a control.
	all := skipped && len(c.Groups) > 0
	for tensor, last := t.tensorAt(first), min(t.tensorAt(end-1), len(t.Ends)-1); tensor <= last; tensor++ {
		if all || c.isAbsent(tensor) {
			if t.Missed == nil {
				t.Missed = make(map[int]uint64)
			}
			t.Missed[tensor] += updates
		}
	}
}

// tensorAt returns the tensor that contains a position of the flat vector.
func (t *Tensors) tensorAt(position int) int { return sort.SearchInts(t.Ends, position+1) }

// forTensor returns the optimizer of one tensor.
func (o Optimizer) forTensor(tensor int) Optimizer {
	if o.noDecay != nil && (*o.noDecay)[tensor] {
		o.spec.WeightDecay, o.spec.L2 = 0, 0
	}
	return o
}

// updateTensor updates a part of one tensor. g is nil if the Spec alone applies.
func (o Optimizer) updateTensor(g *Group, baseVersion, version uint64, values []float32, state [][]float32, gradient []float32) {
	if g != nil {
		o.spec.Rate = g.Rate
	}
	step := o.Step(baseVersion, version)
	if o.spec.IsTorch() && g != nil {
		g.update(o.spec.Name, step.count, values, state, gradient)
		return
	}
	step.Update(values, state, gradient)
}
