package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
)

// prefetch emits the loop of kernel.Prefetch. Every amd64 CPU supports PREFETCHT0.
func prefetch() {
	const lineBytes, pointerBytes = 64, 8
	TEXT("prefetch", NOSPLIT, "func(regions []*byte, size int)")
	Pragma("noescape")
	Doc("prefetch prefetches every cache line of each region.")
	next := Load(Param("regions").Base(), GP64())
	remaining := Load(Param("regions").Len(), GP64())
	size := Load(Param("size"), GP64())
	line, end := GP64(), GP64()
	Label("piece")
	DECQ(remaining)
	JS(LabelRef("done"))
	MOVQ(Mem{Base: next}, line)
	ADDQ(Imm(pointerBytes), next)
	LEAQ(Mem{Base: line, Index: size, Scale: 1}, end)
	ANDQ(I32(-lineBytes), line)
	Label("line")
	PREFETCHT0(Mem{Base: line})
	ADDQ(Imm(lineBytes), line)
	CMPQ(line, end)
	JB(LabelRef("line"))
	JMP(LabelRef("piece"))
	Label("done")
	RET()
}

// prefetchRun emits a prefetch into the L2 cache, for data that would not stay in the L1 cache until its use.
func prefetchRun() {
	const lineBytes = 64
	TEXT("prefetchRun", NOSPLIT, "func(x []float32)")
	Pragma("noescape")
	Doc("prefetchRun prefetches x into the L2 cache.")
	line, remaining := Load(Param("x").Base(), GP64()), Load(Param("x").Len(), GP64())
	Label("lines")
	PREFETCHT1(Mem{Base: line})
	PREFETCHT1(Mem{Base: line, Disp: lineBytes})
	ADDQ(U32(2*lineBytes), line)
	SUBQ(U32(2*lineBytes/4), remaining)
	JG(LabelRef("lines"))
	RET()
}
