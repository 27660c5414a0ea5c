package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// pairFunctions emits the forward and the backward pass of a factorization machine whose factors fill 1 to 4 vectors.
func pairFunctions() {
	TEXT("addPairsAVX2", NOSPLIT, "func(logits []float32, sums, table *float32, indices *uint32, categories, vectors int)")
	Pragma("noescape")
	Doc("addPairsAVX2 is addPairsPortable for at least one record and one category.")
	forEachWidth("logits", func(l pairLoop) {
		total, squares, sum := XMM(), XMM(), newGroup(l.vectors)
		VMOVSS(Mem{Base: l.value}, total)
		VXORPS(squares, squares, squares)
		emitEach(VXORPS, sum, sum, sum)
		l.eachRow(func(offset Register) {
			row, factors := Mem{Base: l.table, Index: offset, Scale: 1}, newGroup(l.vectors)
			VADDSS(row, total, total)
			for v := range factors {
				VMOVUPS(row.Offset(4+v*vectorBytes), factors[v])
			}
			emitEach(VADDPS, factors, sum, sum)
			VADDSS(sumOfSquares(factors), squares, squares)
		})
		for v := range sum {
			VMOVUPS(sum[v], Mem{Base: l.sums, Disp: v * vectorBytes})
		}
		VSUBSS(squares, sumOfSquares(sum), squares)
		VMULSS(constant(0.5), squares, squares)
		VADDSS(squares, total, total)
		VMOVSS(total, Mem{Base: l.value})
	})

	TEXT("addPairGradientAVX2", NOSPLIT, "func(delta []float32, sums, table *float32, indices *uint32, categories, vectors int, grad *float32)")
	Pragma("noescape")
	Doc("addPairGradientAVX2 is addPairGradientPortable for at least one record and one category.")
	grad := Load(Param("grad"), GP64())
	forEachWidth("delta", func(l pairLoop) {
		g, sum := YMM(), newGroup(l.vectors)
		VBROADCASTSS(Mem{Base: l.value}, g)
		for v := range sum {
			VMOVUPS(Mem{Base: l.sums, Disp: v * vectorBytes}, sum[v])
		}
		l.eachRow(func(offset Register) {
			row, factors, weight := Mem{Base: grad, Index: offset, Scale: 1}, Mem{Base: l.table, Index: offset, Scale: 1}, XMM()
			VADDSS(row, g.AsX(), weight)
			VMOVSS(weight, row)
			for v := range sum {
				x := YMM()
				VMOVUPS(row.Offset(4+v*vectorBytes), x)
				VFMADD231PS(sum[v], g, x)
				VFNMADD231PS(factors.Offset(4+v*vectorBytes), g, x)
				VMOVUPS(x, row.Offset(4+v*vectorBytes))
			}
		})
	})
}

// pairLoop holds the registers of a loop over records. value points to the record's logit or its gradient.
type pairLoop struct {
	vectors                     int
	value, sums, table, indices Register
}

// forEachWidth emits one loop for each possible number of vectors, and the code that selects among them. Each loop
// iterates over the records of the slice named by values.
func forEachWidth(values string, record func(pairLoop)) {
	l := pairLoop{
		value: Load(Param(values).Base(), GP64()), sums: Load(Param("sums"), GP64()),
		table: Load(Param("table"), GP64()), indices: Load(Param("indices"), GP64()),
	}
	records, vectors := Load(Param(values).Len(), GP64()), Load(Param("vectors"), GP64())
	label := func(n int) string { return fmt.Sprint("vectors", n) }
	for n := blockVectors; n > 1; n-- {
		CMPQ(vectors, Imm(uint64(n)))
		JE(LabelRef(label(n)))
	}
	for l.vectors = 1; l.vectors <= blockVectors; l.vectors++ {
		Label(label(l.vectors))
		record(l)
		ADDQ(U8(4), l.value)
		ADDQ(U32(l.vectors*vectorBytes), l.sums)
		DECQ(records)
		JNZ(LabelRef(label(l.vectors)))
		VZEROUPPER()
		RET()
	}
}

// eachRow emits a loop over the categories of a record. body gets the offset of the row in bytes.
func (l pairLoop) eachRow(body func(offset Register)) {
	label, remaining, offset := newLabel("category"), Load(Param("categories"), GP64()), GP64()
	Label(label)
	MOVLQZX(Mem{Base: l.indices}, offset)
	IMUL3Q(U32(4+l.vectors*vectorBytes), offset, offset)
	body(offset)
	ADDQ(U8(4), l.indices)
	DECQ(remaining)
	JNZ(LabelRef(label))
}

// sumOfSquares emits Dot(x, x), and clobbers x. The lanes that x does not fill hold +0, which changes no sum of squares.
func sumOfSquares(x group) Register {
	emitEach(VMULPS, x, x, x)
	for half := blockVectors / 2; half > 0; half /= 2 {
		for v := 0; v < half && v+half < len(x); v++ {
			VADDPS(x[v+half], x[v], x[v])
		}
	}
	total, upper := x[0].AsX(), XMM()
	VEXTRACTF128(U8(1), x[0], upper)
	VADDPS(upper, total, total)
	VMOVHLPS(total, total, upper)
	VADDPS(upper, total, total)
	VMOVSHDUP(total, upper)
	VADDSS(upper, total, total)
	return total
}
