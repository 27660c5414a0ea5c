package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// tailMask selects one or more leading elements of a vector. The other elements load as +0 and are never stored.
type tailMask struct {
	vector VecVirtual    // for 256 bits: all ones in the selected lanes
	bits   OpmaskVirtual // for 512 bits: one bit for each lane
}

// newTailMask builds the mask for the first count of 8 or 16 lanes.
func newTailMask(lanes int, count GPVirtual) tailMask {
	if lanes == 16 {
		shift, bits, mask := GP64(), GP32(), K()
		MOVQ(U32(16), shift)
		SUBQ(count, shift)
		MOVL(U32(0xffff), bits)
		SHRXL(shift.As32(), bits, bits)
		KMOVW(bits, mask)
		return tailMask{bits: mask}
	}
	return tailMasks(1, count)[0]
}

// tailMasks builds the masks for the first count lanes (at most 32) of consecutive 256-bit vectors.
func tailMasks(vectors int, count Register) []tailMask {
	table, start := GP64(), GP64()
	LEAQ(maskTable(), table)
	MOVQ(U32(maskTableOnes), start)
	SUBQ(count, start)
	masks := make([]tailMask, vectors)
	for v := range masks {
		masks[v].vector = YMM()
		VMOVUPS(Mem{Base: table, Index: start, Scale: 4, Disp: v * vectorBytes}, masks[v].vector)
	}
	return masks
}

// load emits a masked load.
func (m tailMask) load(from, dst Op) {
	if m.bits != nil {
		VMOVUPS_Z(from, m.bits, dst)
	} else {
		VMASKMOVPS(from, m.vector, dst)
	}
}

// loadInPage is a faster 256-bit load that needs a spare register. VMASKMOVPS takes about 15 cycles on AMD Zen, so
// loadInPage loads the whole vector and masks it afterward if the load stays within the page of the first element. Such a
// load cannot fault. The first element's address is the "from" operand without its displacement.
func (m tailMask) loadInPage(from, dst Op) {
	const pageBytes = 4096
	masked, loaded := newLabel("masked"), newLabel("loaded")
	first, offset := from.(Mem), GP64()
	end := first.Disp + vectorBytes
	first.Disp = 0
	LEAQ(first, offset)
	ANDQ(U32(pageBytes-1), offset)
	CMPQ(offset, U32(pageBytes-end))
	JA(LabelRef(masked))
	VMOVUPS(from, dst)
	VANDPS(m.vector, dst, dst)
	JMP(LabelRef(loaded))
	Label(masked)
	m.load(from, dst)
	Label(loaded)
}

// storeFirst stores the first count lanes (1 to 7) of a 256-bit vector in pieces, because VMASKMOVPS is even slower for
// stores. It clobbers src.
func storeFirst(count Register, src VecVirtual, to Mem) {
	address, rest := GP64(), src.AsX()
	LEAQ(to, address)
	for _, piece := range []struct {
		lanes int
		store func()
		next  func()
	}{
		{4, func() { VMOVUPS(rest, Mem{Base: address}) }, func() { VEXTRACTF128(U8(1), src, rest) }},
		{2, func() { VMOVLPS(rest, Mem{Base: address}) }, func() { VPSRLDQ(U8(8), rest, rest) }},
		{1, func() { VMOVSS(rest, Mem{Base: address}) }, func() {}},
	} {
		skip := newLabel("stored")
		TESTQ(U32(piece.lanes), count)
		JZ(LabelRef(skip))
		piece.store()
		piece.next()
		if piece.lanes > 1 {
			ADDQ(U32(4*piece.lanes), address)
		}
		Label(skip)
	}
}

var numLabels int

// newLabel returns a unique label name.
func newLabel(name string) string {
	numLabels++
	return fmt.Sprintf("%s%d", name, numLabels)
}

// store emits a masked store.
func (m tailMask) store(src, to Op) {
	if m.bits != nil {
		VMOVUPS(src, m.bits, to)
	} else {
		VMASKMOVPS(src, m.vector, to)
	}
}

// maskTableOnes is the number of all-ones lanes at the start of the mask table; the same number of zero lanes follows.
// Loading a vector n lanes before the boundary yields the mask for the first n lanes.
const maskTableOnes = 32

var maskTableSymbol *Mem

func maskTable() Mem {
	if maskTableSymbol == nil {
		table := GLOBL("laneMask", RODATA|NOPTR)
		for lane := range 2 * maskTableOnes {
			value := U32(0)
			if lane < maskTableOnes {
				value = 0xffffffff
			}
			DATA(4*lane, value)
		}
		maskTableSymbol = &table
	}
	return *maskTableSymbol
}
