// Command asm generates the assembly of package kernel. Run it with go generate in that package.
//
// Each generated function performs the same operations as the portable loop of the same name, and its comments map
// instruction groups to that loop. Most vector loops are memory-bound, so they use 256-bit registers on every CPU; only
// the matrix products and the fused update have a 512-bit version.
package main

import (
	. "github.com/mmcloughlin/avo/build"
)

func main() {
	ConstraintExpr("!noasm")

	elementwiseFunctions()
	rowFunctions()
	combineFunctions()
	pairFunctions()
	mathFunctions()
	reductions()
	momentumWithSum("momentumWithSumAVX2", 8)
	momentumWithSum("momentumWithSumAVX512", 16)
	fingerprint()
	histograms()
	prefetch()
	prefetchRun()
	philox()
	halfConversions()
	int8Conversions()
	groupConversions()
	packTransposed()
	gemmPanel(gemmShape{name: "gemmPanel16AVX2", rows: 6, vectors: 2, lanes: 8})
	gemmPanel(gemmShape{name: "gemmPanel8AVX2", rows: 6, vectors: 1, lanes: 8})
	gemmPanel(gemmShape{name: "gemmPanel32AVX512", rows: 8, vectors: 2, lanes: 16})
	gemmPanel(gemmShape{name: "gemmPanel16AVX512", rows: 8, vectors: 1, lanes: 16})
	sparseFunctions()
	logLossFunctions()
	recordFunctions()
	convolutionFunctions()

	Generate()
}
