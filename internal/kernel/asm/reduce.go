package main

import (
	"math"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// reduction describes a function that reduces slices to a scalar, using four registers as 32 virtual lanes.
type reduction struct {
	name, signature string
	doc             string
	slices          []string
	// fold accumulates x, one vector per slice, into a register of partial results.
	fold func(partial VecVirtual, x []VecVirtual)
	// padding is the fill value of the last block; nil means +0.
	padding *Mem
	// finish stores the result.
	finish func(partial []VecVirtual)
}

const blockVectors = 4 // registers that hold the 32 lanes

// reductions emits the loops that return a scalar.
func reductions() {
	lowest := constant(float32(math.Inf(-1)))
	for _, r := range []reduction{
		{
			name: "dotAVX2", signature: "func(x, y []float32) float32",
			doc:    "dotAVX2 returns the inner product of x and y.",
			slices: []string{"x", "y"},
			fold:   func(partial VecVirtual, x []VecVirtual) { VFMADD231PS(x[0], x[1], partial) },
			finish: addLanes,
		},
		{
			name: "sumAVX2", signature: "func(x []float32) float32",
			doc:    "sumAVX2 returns the sum of x.",
			slices: []string{"x"},
			fold:   func(partial VecVirtual, x []VecVirtual) { VADDPS(x[0], partial, partial) },
			finish: addLanes,
		},
		{
			name: "finiteAVX2", signature: "func(x []float32) bool",
			doc:    "finiteAVX2 reports whether x holds neither an infinity nor a NaN.",
			slices: []string{"x"},
			fold: func(partial VecVirtual, x []VecVirtual) {
				VSUBPS(x[0], x[0], x[0]) // +0 if finite, else NaN
				VORPS(x[0], partial, partial)
			},
			finish: allZero,
		},
		{
			name: "magnitudeAVX2", signature: "func(x []float32) float32",
			doc:    "magnitudeAVX2 returns the largest absolute value in x, whose elements are finite.",
			slices: []string{"x"},
			fold: func(partial VecVirtual, x []VecVirtual) {
				VANDPS(constantBits(1<<31-1), x[0], x[0])
				VMAXPS(x[0], partial, partial)
			},
			finish: largestLane,
		},
		{
			name: "maximumAVX2", signature: "func(x []float32) float32",
			doc:     "maximumAVX2 returns the largest element of x, or any element if x contains a NaN.",
			slices:  []string{"x"},
			fold:    func(partial VecVirtual, x []VecVirtual) { VMAXPS(x[0], partial, partial) },
			padding: &lowest,
			finish:  largestLane,
		},
	} {
		r.emit()
	}
}

func (r reduction) emit() {
	TEXT(r.name, NOSPLIT, r.signature)
	Pragma("noescape")
	Doc(r.doc)
	remaining := Load(Param(r.slices[0]).Len(), GP64()).(GPVirtual)
	bases := make([]Register, len(r.slices))
	for i, name := range r.slices {
		bases[i] = Load(Param(name).Base(), GP64())
	}
	partial := make([]VecVirtual, blockVectors)
	for v := range partial {
		partial[v] = YMM()
		if r.padding != nil {
			VMOVUPS(*r.padding, partial[v])
		} else {
			VXORPS(partial[v], partial[v], partial[v])
		}
	}
	index := GP64()
	XORQ(index, index)
	vector := func(v int, load vectorMove) {
		x := make([]VecVirtual, len(r.slices))
		for i := range x {
			x[i] = YMM()
			load(Mem{Base: bases[i], Index: index, Scale: 4, Disp: v * vectorBytes}, x[i])
		}
		r.fold(partial[v], x)
	}
	repeat("blocks", "tail", remaining, index, blockVectors, func() {
		prefetchAhead(bases[:1], index, blockVectors)
		for v := range partial {
			vector(v, move)
		}
	})

	Label("tail")
	TESTQ(remaining, remaining)
	JZ(LabelRef("done"))
	Comment("The last block is padded.")
	for v, mask := range tailMasks(blockVectors, remaining) {
		vector(v, func(from, dst Op) {
			mask.loadInPage(from, dst)
			if r.padding != nil {
				padding := YMM()
				VMOVUPS(*r.padding, padding)
				VBLENDVPS(mask.vector, dst, padding, dst)
			}
		})
	}
	Label("done")
	r.finish(partial)
}

// addLanes adds the upper half of the lanes onto the lower half until one is left, and returns it.
func addLanes(partial []VecVirtual) {
	returnScalar(foldLanes(partial, VADDPS))
}

// largestLane returns the largest of all lanes.
func largestLane(partial []VecVirtual) {
	returnScalar(foldLanes(partial, VMAXPS))
}

// foldLanes folds 32 lanes into the first lane of the returned register.
func foldLanes(partial []VecVirtual, fold func(ops ...Op)) Register {
	Comment("32 lanes, 16, 8, 4, 2, 1")
	fold(partial[2], partial[0], partial[0])
	fold(partial[3], partial[1], partial[1])
	fold(partial[1], partial[0], partial[0])
	low, high := partial[0].AsX(), XMM()
	VEXTRACTF128(U8(1), partial[0], high)
	fold(high, low, low)
	VMOVHLPS(low, low, high)
	fold(high, low, low)
	VMOVSHDUP(low, high)
	fold(high, low, low)
	return low
}

func returnScalar(x Register) {
	VZEROUPPER()
	Store(x, ReturnIndex(0))
	RET()
}

// allZero emits code that reports whether all lanes are zero.
func allZero(partial []VecVirtual) {
	VORPS(partial[2], partial[0], partial[0])
	VORPS(partial[3], partial[1], partial[1])
	VORPS(partial[1], partial[0], partial[0])
	VPTEST(partial[0], partial[0])
	result := GP8()
	SETEQ(result)
	VZEROUPPER()
	Store(result, ReturnIndex(0))
	RET()
}
