package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// recordFunctions emits the loops between a table and records that consist of several of its rows.
func recordFunctions() {
	recordLoop("gatherRecordsAVX2", "implements GatherRecords", func(record, row Mem) {
		x := YMM()
		VMOVUPS(row, x)
		VMOVUPS(x, record)
	})
	recordLoop("scatterRecordsAVX2", "implements ScatterRecords", func(record, row Mem) {
		x := YMM()
		VMOVUPS(row, x)
		VADDPS(record, x, x)
		VMOVUPS(x, row)
	})
	largestIndex()
}

// recordLoop emits a function that calls body for each vector of each selected row, and its position in the record.
func recordLoop(name, doc string, body func(record, row Mem)) {
	const distance = 2048
	TEXT(name, NOSPLIT, "func(records *float32, recordRow int, table *float32, tableRow int, indices []uint32, perRecord, cols int)")
	Pragma("noescape")
	Doc(name+" "+doc+" for at least one index.", "cols must be a positive multiple of 8. Strides are in elements.")
	record, recordRow := Load(Param("records"), GP64()), Load(Param("recordRow"), GP64())
	table, tableRow := Load(Param("table"), GP64()), Load(Param("tableRow"), GP64())
	indices, remaining := Load(Param("indices").Base(), GP64()), Load(Param("indices").Len(), GP64())
	cols := Load(Param("cols"), GP64())

	Label("record")
	position, count := GP64(), Load(Param("perRecord"), GP64())
	MOVQ(record, position)
	SUBQ(count, remaining)
	Label("row")
	row, column := GP64(), GP64()
	MOVLQZX(Mem{Base: indices}, row)
	IMULQ(tableRow, row)
	LEAQ(Mem{Base: table, Index: row, Scale: 4}, row)
	PREFETCHT0(Mem{Base: position, Disp: distance})
	XORQ(column, column)
	Label("vector")
	body(Mem{Base: position, Index: column, Scale: 4}, Mem{Base: row, Index: column, Scale: 4})
	ADDQ(U8(lanes), column)
	CMPQ(column, cols)
	JL(LabelRef("vector"))
	LEAQ(Mem{Base: position, Index: cols, Scale: 4}, position)
	ADDQ(U8(4), indices)
	DECQ(count)
	JNZ(LabelRef("row"))
	LEAQ(Mem{Base: record, Index: recordRow, Scale: 4}, record)
	TESTQ(remaining, remaining)
	JNZ(LabelRef("record"))
	VZEROUPPER()
	RET()
}

// largestIndex emits the maximum of unsigned integers. The padding of the last block is 0, which changes no maximum.
func largestIndex() {
	reduction{
		name: "largestIndexAVX2", signature: "func(x []uint32) uint32",
		doc:    "largestIndexAVX2 returns the largest element of x.",
		slices: []string{"x"},
		fold:   func(partial VecVirtual, x []VecVirtual) { VPMAXUD(x[0], partial, partial) },
		finish: func(partial []VecVirtual) {
			largest := GP32()
			VMOVD(foldLanes(partial, VPMAXUD), largest)
			returnScalar(largest)
		},
	}.emit()
}
