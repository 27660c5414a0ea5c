// Command asm writes the assembly of package kernel. Run it by go generate in that package.
//
// Every function here computes what the portable loop of the same name does, operation by operation; its comments say
// which part of that loop a group of instructions is. Loops over vectors use 256-bit registers on every machine, since
// they wait for memory; only the matrix product is worth a second version with 512 bits.
package main

import (
	. "github.com/mmcloughlin/avo/build"
)

func main() {
	ConstraintExpr("!noasm")

	elementwiseFunctions()
	mathFunctions()
	reductions()
	fingerprint()
	prefetch()
	philox()
	halves()
	int8s()
	packs()
	gemmPanel(gemmShape{name: "gemmPanel16AVX2", rows: 6, vectors: 2, lanes: 8})
	gemmPanel(gemmShape{name: "gemmPanel8AVX2", rows: 6, vectors: 1, lanes: 8})
	gemmPanel(gemmShape{name: "gemmPanel32AVX512", rows: 8, vectors: 2, lanes: 16})
	gemmPanel(gemmShape{name: "gemmPanel16AVX512", rows: 8, vectors: 1, lanes: 16})

	Generate()
}
