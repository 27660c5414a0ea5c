package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// access specifies whether a loop reads or writes a slice.
type access int

const (
	read access = 1 << iota
	write
)

// stream is a slice that a loop iterates over.
type stream struct {
	name   string
	access access
}

// elementwise describes a function that applies the same operation to every element.
type elementwise struct {
	name, signature string
	doc             string
	// streams are the slice parameters, all of equal length.
	streams []stream
	// scalars are float32 parameters, broadcast to all lanes before the loop.
	scalars []string
	// vectors is the unroll factor of the main loop.
	vectors int
	// prefetches is set for a loop whose slices are usually too long for the CPU cache.
	prefetches bool
	// body emits the computation for one group of vectors. x holds the elements of the streams, in order, and s the
	// scalars. It must leave the results in the registers of the output streams.
	body func(x []group, s []VecVirtual)
}

// emit generates the function.
func (e elementwise) emit() {
	TEXT(e.name, NOSPLIT, e.signature)
	Pragma("noescape")
	Doc(e.doc)
	remaining := Load(Param(e.streams[0].name).Len(), GP64()).(GPVirtual)
	bases := make([]Register, len(e.streams))
	for i, s := range e.streams {
		bases[i] = Load(Param(s.name).Base(), GP64())
	}
	scalars := make([]VecVirtual, len(e.scalars))
	for i, name := range e.scalars {
		scalars[i] = broadcast(name)
	}
	e.loop(remaining, bases, scalars)
	VZEROUPPER()
	RET()
}

// loop emits an unrolled loop, a single-vector loop, and a masked tail.
func (e elementwise) loop(remaining GPVirtual, bases []Register, scalars []VecVirtual) {
	index := GP64()
	XORQ(index, index)
	iteration := func(vectors int, load, store vectorMove) {
		x := make([]group, len(e.streams))
		address := func(i, v int) Mem { return Mem{Base: bases[i], Index: index, Scale: 4, Disp: v * vectorBytes} }
		for i, s := range e.streams {
			x[i] = newGroup(vectors)
			if s.access&read != 0 {
				for v := range x[i] {
					load(address(i, v), x[i][v])
				}
			}
		}
		e.body(x, scalars)
		for i, s := range e.streams {
			if s.access&write != 0 {
				for v := range x[i] {
					store(x[i][v], address(i, v))
				}
			}
		}
	}

	if e.vectors > 1 {
		repeat("groups", "vectors", remaining, index, e.vectors, func() {
			if e.prefetches {
				prefetchAhead(bases, index, e.vectors)
			}
			iteration(e.vectors, move, move)
		})
	}
	repeat("vectors", "tail", remaining, index, 1, func() {
		if e.prefetches {
			prefetchAhead(bases, index, 1)
		}
		iteration(1, move, move)
	})
	Label("tail")
	TESTQ(remaining, remaining)
	JZ(LabelRef("done"))
	mask := newTailMask(lanes, remaining)
	iteration(1, mask.loadInPage, func(from, to Op) { storeFirst(remaining, from.(VecVirtual), to.(Mem)) })
	Label("done")
}

// prefetchAhead requests the vectors of a later iteration. The CPU's own prefetcher stops at the end of each page.
func prefetchAhead(bases []Register, index Register, vectors int) {
	const distance, lineBytes = 2048, 64
	for _, base := range bases {
		for offset := 0; offset < vectors*vectorBytes; offset += lineBytes {
			PREFETCHT0(Mem{Base: base, Index: index, Scale: 4, Disp: distance + offset})
		}
	}
}

// vectorMove emits a vector load or store, which may be masked.
type vectorMove func(from, to Op)

func move(from, to Op) { VMOVUPS(from, to) }

// repeat emits a loop that processes the given number of vectors per iteration, advancing index and decrementing
// remaining. It jumps to next when too few elements remain.
func repeat(label, next string, remaining, index Register, vectors int, iteration func()) {
	Label(label)
	CMPQ(remaining, U32(vectors*lanes))
	JL(LabelRef(next))
	iteration()
	ADDQ(U32(vectors*lanes), index)
	SUBQ(U32(vectors*lanes), remaining)
	JMP(LabelRef(label))
}

// broadcast loads a 32-bit parameter into all lanes.
func broadcast(name string) VecVirtual {
	x := YMM()
	VBROADCASTSS(parameter(name), x)
	return x
}

// parameter returns the address of a parameter.
func parameter(name string) Mem {
	p, err := Param(name).Resolve()
	if err != nil {
		panic(err)
	}
	return p.Addr
}
