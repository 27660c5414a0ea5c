package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// poolFunctions emits the forward and the backward pass of max pooling with 2×2 windows.
func poolFunctions() {
	const limits = "height and width are those of out, and positive. channels is a positive multiple of 8; inRow is in elements."
	TEXT("maxPoolAVX2", NOSPLIT, "func(out, in *float32, inRow, height, width, channels int)")
	Pragma("noescape")
	Doc("maxPoolAVX2 implements MaxPool2x2.", limits)
	out, in := Load(Param("out"), GP64()), Load(Param("in"), GP64())
	eachWindow(func(output Register, members [4]Register) {
		x := make([]group, len(members))
		for i, member := range members {
			x[i] = newGroup(1)
			VMOVUPS(element(in, member), x[i][0])
		}
		Comment("The maximum does not depend on the order.")
		maxBody(x[:2], nil)
		maxBody(x[2:], nil)
		maxBody([]group{x[0], x[2]}, nil)
		VMOVUPS(x[0][0], element(out, output))
	})

	TEXT("maxPoolGradAVX2", NOSPLIT, "func(inGrad, in, outGrad, out *float32, inRow, height, width, channels int)")
	Pragma("noescape")
	Doc("maxPoolGradAVX2 implements MaxPool2x2Grad.", limits)
	out, in = Load(Param("out"), GP64()), Load(Param("in"), GP64())
	outGrad, inGrad := Load(Param("outGrad"), GP64()), Load(Param("inGrad"), GP64())
	eachWindow(func(output Register, members [4]Register) {
		maximum, grad := YMM(), YMM()
		VMOVUPS(element(out, output), maximum)
		VMOVUPS(element(outGrad, output), grad)
		Comment("The first member that equals the maximum takes the gradient, and leaves 0 for the others.")
		for _, member := range members {
			isMaximum, share := YMM(), YMM()
			VCMPPS(equal, element(in, member), maximum, isMaximum)
			VANDPS(grad, isMaximum, share)
			VANDNPS(grad, isMaximum, grad)
			VMOVUPS(share, element(inGrad, member))
		}
	})
}

func element(base, index Register) Mem { return Mem{Base: base, Index: index, Scale: 4} }

// eachWindow emits the rest of a function that visits each vector of the output. body gets the index of that vector, and
// those of the members of its window in image order.
func eachWindow(body func(output Register, members [4]Register)) {
	channels, height := Load(Param("channels"), GP64()), Load(Param("height"), GP64())
	output, rowStart, topLeft := GP64(), GP64(), GP64()
	XORQ(output, output)
	XORQ(rowStart, rowStart)
	Label("row")
	width := Load(Param("width"), GP64())
	MOVQ(rowStart, topLeft)
	Label("window")
	remaining := GP64()
	MOVQ(channels, remaining)
	Label("vector")
	topRight, bottomLeft, bottomRight := GP64(), Load(Param("inRow"), GP64()), GP64()
	LEAQ(Mem{Base: topLeft, Index: channels, Scale: 1}, topRight)
	ADDQ(topLeft, bottomLeft)
	LEAQ(Mem{Base: bottomLeft, Index: channels, Scale: 1}, bottomRight)
	body(output, [4]Register{topLeft, topRight, bottomLeft, bottomRight})
	ADDQ(U8(lanes), output)
	ADDQ(U8(lanes), topLeft)
	SUBQ(U8(lanes), remaining)
	JNZ(LabelRef("vector"))
	ADDQ(channels, topLeft)
	DECQ(width)
	JNZ(LabelRef("window"))
	ADDQ(parameter("inRow"), rowStart)
	ADDQ(parameter("inRow"), rowStart)
	DECQ(height)
	JNZ(LabelRef("row"))
	VZEROUPPER()
	RET()
}
