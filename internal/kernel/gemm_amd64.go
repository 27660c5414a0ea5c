//go:build !noasm

package kernel

import "sync"

const (
	panelColumns = 32  // maximum width of a panel of B and C
	blockK       = 256 // rows of B per panel, sized to stay in the L1 cache
	blockM       = 256 // rows of A per block, sized to stay in the L2 cache

	// Rows of B that are largeStride or more elements apart map to few cache sets and cause conflict misses. Such a
	// panel is packed if both it and A have at least rowsForCopy rows, which amortizes the copy.
	largeStride = 256
	rowsForCopy = 32

	// Likewise, a block of A is packed if B has at least columnsForCopy columns. The packed rows are blockRow elements
	// apart, so rows that are read together map to different cache sets.
	columnsForCopy = 128
	blockRow       = blockK + 16
)

// panelBuffer holds a packed panel of op(B) with a row stride of panelColumns.
type panelBuffer [blockK * panelColumns]float32

var panelBuffers = sync.Pool{New: func() any { return new(panelBuffer) }}

// blockBuffer holds a packed block of op(A).
type blockBuffer [blockM * blockRow]float32

var blockBuffers = sync.Pool{New: func() any { return new(blockBuffer) }}

// pack copies block into b so that each row is contiguous.
func (b *blockBuffer) pack(block strided, rows, depth int) strided {
	if block.col == 1 {
		for i := range rows {
			copy(b[i*blockRow:][:depth], block.data[i*block.row:])
		}
	} else {
		for p := 0; p < depth; p += 8 {
			packTransposedAVX2(&b[p], blockRow, &block.data[p*block.col], block.col, min(8, depth-p), rows)
		}
	}
	return strided{data: b[:], row: blockRow, col: 1}
}

func gemm(overwrite, transA, transB bool, m, n, k int, a []float32, lda int, b []float32, ldb int, c []float32, ldc int) {
	if !useAVX2() {
		gemmPortable(overwrite, transA, transB, m, n, k, a, lda, b, ldb, c, ldc)
		return
	}
	aRow, aCol := strides(transA, lda)
	bRow, bCol := strides(transB, ldb)
	multiply(overwrite, m, n, k, strided{a, aRow, aCol}, strided{b, bRow, bCol}, c, ldc)
}

// ones is an all-ones matrix of any size. Multiplying by it adds rows with the same rounding as plain addition, and
// saves one call per row, which is faster unless rows are long.
var ones = strided{data: []float32{1}}

func addRow(m []float32, rows, cols int, row []float32) {
	if !useAVX2() || cols >= largeStride {
		addRowPortable(m, rows, cols, row)
		return
	}
	multiply(false, rows, cols, 1, ones, strided{row, cols, 1}, m, cols)
}

func sumRows(dst, m []float32, rows, cols int) {
	if !useAVX2() || cols >= largeStride {
		sumRowsPortable(dst, m, rows, cols)
		return
	}
	multiply(false, 1, cols, rows, ones, strided{m, cols, 1}, dst, cols)
}

// multiply adds A·B to C panel by panel; if overwrite is set, it replaces C. C carries the partial sums from one block
// of k to the next, so blocking does not change the order of summation.
func multiply(overwrite bool, m, n, k int, a, b strided, c []float32, ldc int) {
	isa := instructionSet(activeISA.Load())
	width := panelColumns
	if isa == avx2 {
		width /= 2
	}
	var buffer *panelBuffer
	if b.col != 1 || b.row >= largeStride && min(m, k) >= rowsForCopy {
		buffer = panelBuffers.Get().(*panelBuffer)
		defer panelBuffers.Put(buffer)
	}
	var block *blockBuffer
	if max(a.row, a.col) >= largeStride && min(m, k) >= rowsForCopy && n >= columnsForCopy {
		block = blockBuffers.Get().(*blockBuffer)
		defer blockBuffers.Put(block)
	}
	zero := 0
	if overwrite {
		zero = 1
	}
	for p := 0; p < k; p += blockK {
		depth := min(blockK, k-p)
		for i := 0; i < m; i += blockM {
			rows, blockA := min(blockM, m-i), a.from(i, p)
			if block != nil {
				blockA = block.pack(blockA, rows, depth)
			}
			for j := 0; j < n; j += width {
				columns := min(width, n-j)
				panel := b.from(p, j)
				if buffer != nil {
					panel = buffer.pack(panel, depth, columns)
				}
				gemmPanel(isa, rows, depth, blockA, panel, &c[i*ldc+j], ldc, columns, zero)
			}
		}
		zero = 0
	}
}

// pack copies a depth×columns panel into p so that each row is contiguous.
func (p *panelBuffer) pack(panel strided, depth, columns int) strided {
	if panel.col != 1 {
		for c := 0; c < columns; c += 8 {
			packTransposedAVX2(&p[c], panelColumns, &panel.data[c*panel.col], panel.col, min(8, columns-c), depth)
		}
	} else {
		for c := 0; c < columns; c += 16 {
			packRowsAVX2(&p[c], panelColumns, &panel.data[c], panel.row, depth, min(16, columns-c))
		}
	}
	return strided{data: p[:], row: panelColumns, col: 1}
}

// gemmPanel adds A·B to C for a panel of at most 32 columns (avx512) or 16 (avx2).
func gemmPanel(isa instructionSet, m, k int, a, b strided, c *float32, cRow, columns, overwrite int) {
	switch { // Direct calls let escape analysis see that no pointer escapes.
	case isa == avx512 && columns > 16:
		gemmPanel32AVX512(m, k, &a.data[0], a.row, a.col, &b.data[0], b.row, c, cRow, columns, overwrite, b.fullRows(k, 32))
	case isa == avx512:
		gemmPanel16AVX512(m, k, &a.data[0], a.row, a.col, &b.data[0], b.row, c, cRow, columns, overwrite, b.fullRows(k, 16))
	case columns > 8:
		gemmPanel16AVX2(m, k, &a.data[0], a.row, a.col, &b.data[0], b.row, c, cRow, columns, overwrite, b.fullRows(k, 16))
	default:
		gemmPanel8AVX2(m, k, &a.data[0], a.row, a.col, &b.data[0], b.row, c, cRow, columns, overwrite, b.fullRows(k, 8))
	}
}

// fullRows returns how many of the first k rows can be read width elements wide without overrunning the slice.
func (s strided) fullRows(k, width int) int {
	if len(s.data) < width {
		return 0
	}
	return min(k, (len(s.data)-width)/s.row+1)
}
