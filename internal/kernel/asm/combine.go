package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// combineFunctions emits the loops of Combine and MultiplyAddRows.
func combineFunctions() {
	const signature = "func(dst *float32, dstRow int, a *float32, aRow int, b *float32, bRow, rows, cols int)"
	strides := []string{"dstRow", "aRow", "bRow"}
	for _, op := range operations {
		for _, variant := range []struct{ suffix, column string }{{"", ""}, {"ColumnA", "a"}, {"ColumnB", "b"}} {
			name := op.name + variant.suffix + "AVX2"
			body := func(x []group, s []VecVirtual) {
				switch variant.column {
				case "a":
					op.emit(x[0], s[0], x[1])
				case "b":
					op.emit(x[0], x[1], s[0])
				default:
					op.emit(x[0], x[1], x[2])
				}
			}
			loop := elementwise{name: name, signature: signature, doc: name + " is a case of combinePortable.", body: body}
			loop.streams = []stream{{"dst", write}, {"a", read}, {"b", read}}
			rowwise{elementwise: loop, strides: strides, column: variant.column}.emit()
		}
	}
	rowwise{strides: strides, elementwise: elementwise{
		name: "multiplyAddRowsAVX2", signature: signature,
		doc:     "multiplyAddRowsAVX2 sets dst[r][c] = fma(a[r][c], b[r][c], dst[r][c]).",
		streams: []stream{{"dst", read | write}, {"a", read}, {"b", read}},
		body:    func(x []group, _ []VecVirtual) { emitEach(VFMADD231PS, x[2], x[1], x[0]) },
	}}.emit()
}

// operations has an entry for each kernel.Operation. a and b are groups or single registers, which emit must not change.
var operations = []struct {
	name string
	emit func(dst group, a, b any)
}{
	{"plus", arithmetic(VADDPS)},
	{"minus", arithmetic(VSUBPS)},
	{"times", arithmetic(VMULPS)},
	{"over", arithmetic(VDIVPS)},
	{"larger", func(dst group, a, b any) { // See maxBody.
		isNaN, reversed := dst.newLike(), dst.newLike()
		emitEach(VCMPPS, unordered, b, a, isNaN)
		emitEach(VMAXPS, a, b, reversed)
		emitEach(VMAXPS, b, a, dst)
		emitEach(VANDPS, reversed, dst, dst)
		emitEach(VORPS, isNaN, dst, dst)
	}},
	{"smaller", func(dst group, a, b any) { // One of the two orders gives the NaN or the -0, whose bits then prevail.
		reversed := dst.newLike()
		emitEach(VMINPS, a, b, reversed)
		emitEach(VMINPS, b, a, dst)
		emitEach(VORPS, reversed, dst, dst)
	}},
	{"isEqual", comparison(equal)},
	{"isLess", comparison(lessThan)},
	{"isAtMost", comparison(lessOrEqual)},
	{"keepIf", func(dst group, a, b any) {
		emitEach(VCMPPS, equal, constant(0), b, dst)
		emitEach(blend, dst, constantBits(signBit), a, dst)
	}},
	{"leak", func(dst group, a, b any) {
		isNegative := dst.newLike()
		emitEach(VCMPPS, lessThan, constant(0), a, isNegative)
		emitEach(VMULPS, b, a, dst)
		emitEach(blend, isNegative, dst, a, dst)
	}},
}

func arithmetic(instruction func(...Op)) func(dst group, a, b any) {
	return func(dst group, a, b any) { emitEach(instruction, b, a, dst) }
}

func comparison(predicate U8) func(dst group, a, b any) {
	return func(dst group, a, b any) {
		emitEach(VCMPPS, predicate, b, a, dst)
		emitEach(VANDPS, constant(1), dst, dst)
	}
}
