package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// logLossFunctions emits the element-wise parts of kernel.SigmoidCrossEntropy.
func logLossFunctions() {
	elementwise{
		name: "splitLogitsAVX2", signature: "func(e, penalties, x []float32, labels []int32)",
		doc:     "splitLogitsAVX2 is the vectorized splitLogitsPortable.",
		streams: []stream{{"e", write}, {"penalties", write}, {"x", read}, {"labels", read}},
		vectors: 1,
		body: func(v []group, _ []VecVirtual) {
			e, penalties, x, isRight := v[0], v[1], v[2], v[3]
			Comment("isRight = (x ^ label<<31) >> 31")
			emitEach(VPSLLD, U8(31), isRight, isRight)
			emitEach(VXORPS, x, isRight, isRight)
			emitEach(VPSRAD, U8(31), isRight, isRight)
			Comment("e = -|x|; penalties = |x| &^ isRight")
			emitEach(VORPS, constantBits(1<<31), x, e)
			emitEach(VANDPS, constantBits(1<<31-1), x, x)
			emitEach(VANDNPS, x, isRight, penalties)
		},
	}.emit()
	elementwise{
		name: "logitGradAVX2", signature: "func(grad, e, x []float32, labels []int32)",
		doc:     "logitGradAVX2 is the vectorized logitGradPortable.",
		streams: []stream{{"grad", write}, {"e", read | write}, {"x", read}, {"labels", read}},
		vectors: 1,
		body: func(v []group, _ []VecVirtual) {
			grad, e, x, labels := v[0], v[1], v[2], v[3]
			Comment("numerator = 1 where x > 0, else e")
			emitEach(VCMPPS, greater, constant(0), x, x)
			emitEach(blend, x, constant(1), e, grad)
			Comment("e += 1; grad = numerator/e - label")
			emitEach(VADDPS, constant(1), e, e)
			emitEach(VDIVPS, e, grad, grad)
			emitEach(VCVTDQ2PS, labels, labels)
			emitEach(VSUBPS, labels, grad, grad)
		},
	}.emit()
}
