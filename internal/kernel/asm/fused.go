package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// momentumWithSum emits the loop of kernel.MomentumWithSum for registers of the given number of lanes.
func momentumWithSum(name string, width int) {
	const blockLanes = blockVectors * lanes
	TEXT(name, NOSPLIT, "func(w, m, a, b []float32, scale, rate, mu float32) float32")
	Pragma("noescape")
	Doc(fmt.Sprintf("%s implements MomentumWithSum. The length must be a positive multiple of %d.", name, blockLanes))
	length := Load(Param("w").Len(), GP64())
	w, m := Load(Param("w").Base(), GP64()), Load(Param("m").Base(), GP64())
	a, b := Load(Param("a").Base(), GP64()), Load(Param("b").Base(), GP64())
	scale, rate, mu := newVector(width), newVector(width), newVector(width)
	VBROADCASTSS(parameter("scale"), scale)
	VBROADCASTSS(parameter("rate"), rate)
	VBROADCASTSS(parameter("mu"), mu)
	squares := make([]VecVirtual, blockLanes/width)
	for v := range squares {
		squares[v] = newVector(width)
		VXORPS(squares[v], squares[v], squares[v])
	}
	index := GP64()
	XORQ(index, index)

	loop := func(label string, terms ...Register) {
		Label(label)
		prefetchAhead(append([]Register{w, m}, terms...), index, blockVectors)
		for v := range squares {
			at := func(base Register) Mem { return Mem{Base: base, Index: index, Scale: 4, Disp: 4 * v * width} }
			g, velocity, weight := newVector(width), newVector(width), newVector(width)
			Comment("g = sum of the terms; squares = fma(g, g, squares); g *= scale")
			VMOVUPS(at(terms[0]), g)
			for _, term := range terms[1:] {
				VADDPS(at(term), g, g)
			}
			VFMADD231PS(g, g, squares[v])
			VMULPS(scale, g, g)
			Comment("m = fma(mu, m, g); w = fma(-rate, m, w)")
			VMOVUPS(at(m), velocity)
			VMOVUPS(at(w), weight)
			VFMADD213PS(g, mu, velocity)
			VFNMADD231PS(rate, velocity, weight)
			VMOVUPS(velocity, at(m))
			VMOVUPS(weight, at(w))
		}
		ADDQ(U32(blockLanes), index)
		CMPQ(index, length)
		JL(LabelRef(label))
	}
	TESTQ(b, b)
	JZ(LabelRef("oneTerm"))
	loop("twoTerms", a, b)
	JMP(LabelRef("done"))
	loop("oneTerm", a)

	Label("done")
	addLanes(splitVectors(squares, width))
}

// newVector returns a register of 8 or 16 lanes.
func newVector(width int) VecVirtual {
	if width == 16 {
		return ZMM()
	}
	return YMM()
}

// splitVectors returns the lanes of x, in order, as registers of 8 lanes.
func splitVectors(x []VecVirtual, width int) []VecVirtual {
	if width == lanes {
		return x
	}
	var halves []VecVirtual
	for _, vector := range x {
		for half := range 2 {
			y := YMM()
			VEXTRACTF32X8(U8(half), vector, y)
			halves = append(halves, y)
		}
	}
	return halves
}
