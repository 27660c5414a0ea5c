package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	. "github.com/mmcloughlin/avo/reg"
)

// rowwise describes a function that applies an element-wise operation to several short rows, in order. Its parameters
// are the streams as pointers, their strides in elements, and rows and cols, which are at least 1.
type rowwise struct {
	elementwise
	// strides names the stride of each stream.
	strides []string
	// indexed is the stream, if any, whose rows are selected by the parameter "indices".
	indexed string
	// column is the stream, if any, of which only the first element of each row is read. The body gets it as its scalar.
	column string
}

// rowFunctions emits the loops over rows.
func rowFunctions() {
	const plain = "func(dst *float32, dstRow int, src *float32, srcRow, rows, cols int)"
	const indexed = "func(dst *float32, dstRow int, src *float32, srcRow, rows, cols int, indices *uint32)"
	copyBody := func(x []group, _ []VecVirtual) { copy(x[0], x[1]) }
	addBody := func(x []group, _ []VecVirtual) { emitEach(VADDPS, x[1], x[0], x[0]) }
	pair := func(name, signature, doc string, dst access, body func([]group, []VecVirtual), indexed string) rowwise {
		streams := []stream{{"dst", dst}, {"src", read}}
		loop := elementwise{name: name, signature: signature, doc: name + doc, streams: streams, body: body}
		return rowwise{elementwise: loop, strides: []string{"dstRow", "srcRow"}, indexed: indexed}
	}
	for _, r := range []rowwise{
		pair("copyRowsAVX2", plain, " sets dst[r][c] = src[r][c].", write, copyBody, ""),
		pair("addRowsAVX2", plain, " sets dst[r][c] += src[r][c].", read|write, addBody, ""),
		pair("maxRowsAVX2", plain, " sets dst[r][c] = max(dst[r][c], src[r][c]).", read|write, maxBody, ""),
		pair("gatherRowsAVX2", indexed, " sets dst[r][c] = src[indices[r]][c].", write, copyBody, "src"),
		pair("scatterRowsAVX2", indexed, " sets dst[indices[r]][c] += src[r][c].", read|write, addBody, "dst"),
		{
			elementwise: elementwise{
				name: "routeRowsAVX2", signature: "func(dst, in *float32, inRow int, grad, out *float32, outRow, rows, cols int)",
				doc:     "routeRowsAVX2 moves grad[r][c] to dst[r][c] where in[r][c] == out[r][c], and clears dst elsewhere.",
				streams: []stream{{"dst", write}, {"in", read}, {"grad", read | write}, {"out", read}},
				body: func(x []group, _ []VecVirtual) {
					emitEach(VCMPPS, equal, x[3], x[1], x[1])
					emitEach(VANDPS, x[2], x[1], x[0])
					emitEach(VANDNPS, x[2], x[1], x[2])
				},
			},
			strides: []string{"inRow", "inRow", "outRow", "outRow"},
		},
	} {
		r.emit()
	}
}

// maxBody follows Go's max. VMAXPS returns its second source for NaN and for two zeros, so it runs in both orders.
func maxBody(x []group, _ []VecVirtual) {
	isNaN, reversed := x[0].newLike(), x[0].newLike()
	emitEach(VCMPPS, unordered, x[1], x[0], isNaN)
	emitEach(VMAXPS, x[0], x[1], reversed)
	emitEach(VMAXPS, x[1], x[0], x[0])
	emitEach(VANDPS, reversed, x[0], x[0])
	emitEach(VORPS, isNaN, x[0], x[0])
}

func (r rowwise) emit() {
	TEXT(r.name, NOSPLIT, r.signature)
	Pragma("noescape")
	Doc(r.doc)
	rows := Load(Param("rows"), GP64())
	bases, strides := make([]Register, len(r.streams)), make(map[string]Register)
	for i, s := range r.streams {
		bases[i] = Load(Param(s.name), GP64())
		if name := r.strides[i]; strides[name] == nil {
			strides[name] = Load(Param(name), GP64())
			SHLQ(U8(2), strides[name]) // to bytes
		}
	}
	var indices Register
	if r.indexed != "" {
		indices = Load(Param("indices"), GP64())
	}
	Label("row")
	for i, s := range r.streams {
		if s.name == r.indexed {
			MOVLQZX(Mem{Base: indices}, bases[i])
			IMULQ(strides[r.strides[i]], bases[i])
			ADDQ(parameter(s.name), bases[i])
			ADDQ(U8(4), indices)
		}
	}
	inner := elementwise{vectors: 2, body: r.body}
	var innerBases []Register
	var scalars []VecVirtual
	for i, s := range r.streams {
		if s.name == r.column {
			scalars = append(scalars, YMM())
			VBROADCASTSS(Mem{Base: bases[i]}, scalars[0])
		} else {
			inner.streams, innerBases = append(inner.streams, s), append(innerBases, bases[i])
		}
	}
	inner.loop(Load(Param("cols"), GP64()).(GPVirtual), innerBases, scalars)
	for i, s := range r.streams {
		if s.name != r.indexed {
			ADDQ(strides[r.strides[i]], bases[i])
		}
	}
	DECQ(rows)
	JNZ(LabelRef("row"))
	VZEROUPPER()
	RET()
}
