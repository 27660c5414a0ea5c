package main

import (
	"fmt"
	"math"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
)

// Predicates of VCMPPS. A comparison with NaN is true for the last three only.
const (
	equal          = U8(0x00)
	lessThan       = U8(0x11)
	lessOrEqual    = U8(0x12)
	greater        = U8(0x1e)
	notEqual       = U8(0x04)
	notLessOrEqual = U8(0x16)
	unordered      = U8(0x03)
)

var constants = map[uint32]Mem{}

// constant returns a vector in memory that holds x in every lane.
func constant(x float32) Mem { return constantBits(math.Float32bits(x)) }

// constantBits returns a vector in memory that holds bits in every lane.
func constantBits(bits uint32) Mem {
	if m, ok := constants[bits]; ok {
		return m
	}
	m := GLOBL(fmt.Sprintf("lanes_%08x", bits), RODATA|NOPTR)
	for lane := range lanes {
		DATA(4*lane, U32(bits))
	}
	constants[bits] = m
	return m
}
