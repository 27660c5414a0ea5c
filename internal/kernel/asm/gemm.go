package main

import (
	"fmt"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// gemmShape describes the tile of C that is held in registers: rows × vectors registers of lanes elements each.
type gemmShape struct {
	name    string
	rows    int
	vectors int
	lanes   int
}

func (s gemmShape) register() VecVirtual { return newVector(s.lanes) }

// gemmPanel emits a microkernel that adds A·B to a panel of C, where A is m×k and B is a panel of k rows and at most
// vectors·lanes columns. It iterates over A and C in tiles of s.rows rows, with a smaller tile for the remainder. A is
// read one element at a time, so it may have any strides and may be transposed.
func gemmPanel(s gemmShape) {
	TEXT(s.name, NOSPLIT, "func(m, k int, a *float32, aRow, aCol int, b *float32, bRow int, c *float32, cRow int, columns, fresh, whole int)")
	Pragma("noescape")
	Doc(
		fmt.Sprintf("%s adds A·B to C for a panel of %d to %d columns: m×k, k×columns and m×columns.",
			s.name, (s.vectors-1)*s.lanes+1, s.vectors*s.lanes),
		"Strides are in elements. Rows of B and C must be contiguous. If fresh is nonzero, the sums start at zero.",
		"If it is 2, C is added to them at the end.",
		"whole is the number of leading rows of B that are safe to read with unmasked vector loads.",
	)
	p := panel{
		gemmShape: s,
		m:         Load(Param("m"), GP64()).(GPVirtual),
		a:         Load(Param("a"), GP64()).(GPVirtual),
		aRow:      Load(Param("aRow"), GP64()).(GPVirtual),
		aCol:      Load(Param("aCol"), GP64()).(GPVirtual),
		bRow:      Load(Param("bRow"), GP64()).(GPVirtual),
		c:         Load(Param("c"), GP64()).(GPVirtual),
		cRow:      Load(Param("cRow"), GP64()).(GPVirtual),
	}
	for _, stride := range []Register{p.aRow, p.aCol, p.bRow, p.cRow} {
		SHLQ(U8(2), stride) // to bytes
	}
	Comment("The last vector of a row may extend past the panel.")
	inLast := Load(Param("columns"), GP64()).(GPVirtual)
	SUBQ(U32((s.vectors-1)*s.lanes), inLast)
	p.mask = newTailMask(s.lanes, inLast)

	Label("blocks")
	CMPQ(p.m, U32(s.rows))
	JL(LabelRef("rest"))
	p.prefetchNextPanel()
	p.block(s.rows)
	SUBQ(U32(s.rows), p.m)
	JMP(LabelRef("blocks"))

	Label("rest")
	for rows := s.rows - 1; rows > 0; rows-- {
		CMPQ(p.m, U32(rows))
		JE(LabelRef(fmt.Sprintf("rest%d", rows)))
	}
	JMP(LabelRef("done"))
	for rows := s.rows - 1; rows > 0; rows-- {
		Label(fmt.Sprintf("rest%d", rows))
		p.block(rows)
		JMP(LabelRef("done"))
	}
	Label("done")
	VZEROUPPER()
	RET()
}

// panel holds the registers of the function that gemmPanel emits: the remaining row count, pointers to the next rows of
// A and C, and strides in bytes.
type panel struct {
	gemmShape
	m, a, aRow, aCol, bRow, c, cRow GPVirtual
	mask                            tailMask
}

// prefetchNextPanel requests the tile of C to the right of the current one. Its rows are far apart, so the CPU would not.
func (p panel) prefetchNextPanel() {
	const lineBytes = 64
	width := 4 * p.vectors * p.lanes
	c := GP64()
	MOVQ(p.c, c)
	for range p.rows {
		for offset := 0; offset < width; offset += lineBytes {
			PREFETCHT1(Mem{Base: c, Disp: width + offset})
		}
		ADDQ(p.cRow, c)
	}
}

// block emits the product for a tile of the given number of rows and advances a and c past it.
func (p panel) block(rows int) {
	sums := make([][]VecVirtual, rows)

	Commentf("%d rows: initialize the accumulators from C, or to 0.", rows)
	initDone, zero := fmt.Sprintf("begun%d", rows), fmt.Sprintf("zero%d", rows)
	overwrite := Load(Param("fresh"), GP64())
	TESTQ(overwrite, overwrite)
	JNZ(LabelRef(zero))
	for i := range sums {
		for range p.vectors {
			sums[i] = append(sums[i], p.register())
		}
	}
	p.specializeMask(fmt.Sprintf("begin%d", rows), p.mask.load, func(last vectorMove) {
		c := GP64()
		MOVQ(p.c, c)
		for i := range sums {
			p.load(c, sums[i], last)
			ADDQ(p.cRow, c)
		}
	})
	JMP(LabelRef(initDone))
	Label(zero)
	for i := range sums {
		for _, sum := range sums[i] {
			VXORPS(sum, sum, sum)
		}
	}
	Label(initDone)

	Comment("c[i][j] = fma(a[i][p], b[p][j], c[i][j]) for p ascending.")
	b := Load(Param("b"), GP64())
	address := p.rowAddresses(rows)
	row, factor := make([]VecVirtual, p.vectors), p.register()
	for v := range row {
		row[v] = p.register()
	}
	loop := func(name string, count Register, last vectorMove) {
		label, end := fmt.Sprintf("%s%d", name, rows), fmt.Sprintf("%sEnd%d", name, rows)
		TESTQ(count, count)
		JZ(LabelRef(end))
		Label(label)
		p.load(b, row, last)
		for i := range sums {
			VBROADCASTSS(address.row(i), factor)
			for v := range row {
				VFMADD231PS(row[v], factor, sums[i][v])
			}
		}
		address.advance(p.aCol)
		ADDQ(p.bRow, b)
		DECQ(count)
		JNZ(LabelRef(label))
		Label(end)
	}
	loop("whole", Load(Param("whole"), GP64()), move)
	k, done := Load(Param("k"), GP64()), Load(Param("whole"), GP64())
	SUBQ(done, k)
	loop("masked", k, p.mask.load)

	Comment("Add C if fresh is 2.")
	added := fmt.Sprintf("added%d", rows)
	CMPQ(Load(Param("fresh"), GP64()), U32(2))
	JNE(LabelRef(added))
	p.specializeMask(fmt.Sprintf("add%d", rows), p.mask.load, func(last vectorMove) {
		c := GP64()
		MOVQ(p.c, c)
		for i := range sums {
			p.load(c, row, last)
			for v := range row {
				VADDPS(row[v], sums[i][v], sums[i][v])
			}
			ADDQ(p.cRow, c)
		}
	})
	Label(added)

	Comment("Store C and advance to the next rows.")
	p.specializeMask(fmt.Sprintf("store%d", rows), p.mask.store, func(last vectorMove) {
		for i := range sums {
			p.store(sums[i], p.c, last)
			ADDQ(p.cRow, p.c)
		}
	})
	step := GP64()
	IMUL3Q(U32(rows), p.aRow, step)
	ADDQ(step, p.a)
}

// load emits the loads of one panel row, using last for the final vector.
func (p panel) load(base Register, row []VecVirtual, last vectorMove) {
	for v, vector := range row[:p.vectors-1] {
		VMOVUPS(Mem{Base: base, Disp: 4 * v * p.lanes}, vector)
	}
	last(p.lastOf(base), row[p.vectors-1])
}

// store emits the stores of one panel row, using last for the final vector.
func (p panel) store(row []VecVirtual, base Register, last vectorMove) {
	for v, vector := range row[:p.vectors-1] {
		VMOVUPS(vector, Mem{Base: base, Disp: 4 * v * p.lanes})
	}
	last(row[p.vectors-1], p.lastOf(base))
}

func (p panel) lastOf(base Register) Mem { return Mem{Base: base, Disp: 4 * (p.vectors - 1) * p.lanes} }

// specializeMask emits code twice: unmasked for panels whose last vector is full, and masked for the rest. Masked
// 256-bit moves are slow on some CPUs.
func (p panel) specializeMask(name string, masked vectorMove, code func(last vectorMove)) {
	if p.lanes == 16 {
		code(masked)
		return
	}
	partial, end := name+"Partial", name+"End"
	columns := Load(Param("columns"), GP64())
	CMPQ(columns, U32(p.vectors*p.lanes))
	JNE(LabelRef(partial))
	code(move)
	JMP(LabelRef(end))
	Label(partial)
	code(masked)
	Label(end)
}

// rowAddresses addresses up to 8 evenly spaced rows with two pointers and two strides.
type rowAddresses struct {
	low, high, stride, stride3 GPVirtual
}

func (p panel) rowAddresses(rows int) rowAddresses {
	r := rowAddresses{low: GP64(), stride: p.aRow}
	MOVQ(p.a, r.low)
	if rows > 3 {
		r.stride3 = GP64()
		LEAQ(Mem{Base: p.aRow, Index: p.aRow, Scale: 2}, r.stride3)
	}
	if rows > 4 {
		r.high = GP64()
		LEAQ(Mem{Base: p.a, Index: p.aRow, Scale: 4}, r.high)
	}
	return r
}

func (r rowAddresses) row(row int) Mem {
	base := r.low
	if row >= 4 {
		base = r.high
	}
	switch row % 4 {
	case 1, 2:
		return Mem{Base: base, Index: r.stride, Scale: uint8(row % 4)}
	case 3:
		return Mem{Base: base, Index: r.stride3, Scale: 1}
	}
	return Mem{Base: base}
}

func (r rowAddresses) advance(distance Register) {
	ADDQ(distance, r.low)
	if r.high != nil {
		ADDQ(distance, r.high)
	}
}
