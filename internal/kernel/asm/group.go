package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

const (
	lanes       = 8 // float32 values per 256-bit register, the width of all vector loops
	vectorBytes = 4 * lanes
)

// group is one loop variable, unrolled over several vectors. Their instructions are interleaved to hide latency.
type group []VecVirtual

// newLike allocates a new group of the same size as g.
func (g group) newLike() group { return newGroup(len(g)) }

func newGroup(vectors int) group {
	g := make(group, vectors)
	for v := range g {
		g[v] = YMM()
	}
	return g
}

// emitEach emits an instruction once per vector. Operands that are not groups are shared by all vectors.
func emitEach(instruction func(...Op), operands ...any) {
	for v := range operands[len(operands)-1].(group) {
		ops := make([]Op, len(operands))
		for i, operand := range operands {
			if g, ok := operand.(group); ok {
				operand = g[v]
			}
			ops[i] = operand.(Op)
		}
		instruction(ops...)
	}
}

// blend selects its second operand in lanes where the first is all ones, and its third operand elsewhere.
func blend(ops ...Op) { VBLENDVPS(ops[0], ops[1], ops[2], ops[3]) }
