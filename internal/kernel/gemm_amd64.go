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

	// If A has fewer rows, B is read in bands of shallowK rows instead, which are few enough for the CPU to prefetch each.
	shallowK = 16

	// The panels of stripColumns columns are packed together, so that B is read in runs that the CPU prefetches. The packed
	// panels are panelPadding elements further apart than their size, so their rows map to different cache sets.
	stripColumns = 256
	panelPadding = 16

	// Likewise, a block of A is packed if B has at least columnsForCopy columns. The packed rows are blockRow elements
	// apart, so rows that are read together map to different cache sets.
	columnsForCopy = 128
	blockRow       = blockK + 16
)

// stripBuffer holds the packed panels of a strip of op(B), one after the other.
type stripBuffer [stripColumns*blockK + stripColumns/16*panelPadding]float32

var stripBuffers = sync.Pool{New: func() any { return new(stripBuffer) }}

// blockBuffer holds a packed block of op(A).
type blockBuffer [blockM * blockRow]float32

var blockBuffers = sync.Pool{New: func() any { return new(blockBuffer) }}

// pack copies block into b so that each row is contiguous.
func (b *blockBuffer) pack(block strided, rows, depth int) strided {
	block.copyTo(b[:], blockRow, rows, depth)
	return strided{data: b[:], row: blockRow, col: 1}
}

// copyTo copies rows×cols elements to dst, whose rows are contiguous and dstRow elements apart. It may also overwrite
// the padding up to a multiple of 4 rows and 8 columns.
func (s strided) copyTo(dst []float32, dstRow, rows, cols int) {
	if s.col == 1 {
		copyRows(Rows{dst, dstRow}, Rows{s.data, s.row}, rows, cols)
		return
	}
	for j := 0; j < cols; j += 8 {
		packTransposedAVX2(&dst[j], dstRow, &s.data[j*s.col], s.col, min(8, cols-j), rows)
	}
}

func gemm(overwrite, transA, transB bool, m, n, k int, a []float32, lda int, b []float32, ldb int, c []float32, ldc int) {
	if !useAVX2() {
		gemmPortable(overwrite, transA, transB, m, n, k, a, lda, b, ldb, c, ldc)
		return
	}
	aRow, aCol := strides(transA, lda)
	bRow, bCol := strides(transB, ldb)
	left, right := strided{a, aRow, aCol}, strided{b, bRow, bCol}
	switch {
	case n == 1 && ldc == 1 && transA: // A column would use one lane of each register, so compute it as a row.
		multiply(overwrite, 1, m, k, right.transposed(), left.transposed(), c, m)
	case overwrite && prefersSparse(m, n, k, left):
		multiplySparse(m, n, k, left, right, c, ldc)
	case overwrite && transB && isThin(m, n, k) && thinFits(k) && useAVX512():
		multiplyThin(m, n, k, left, right, c, ldc)
	default:
		multiply(overwrite, m, n, k, left, right, c, ldc)
	}
}

// transposed returns the transpose of s, which shares its elements.
func (s strided) transposed() strided { return strided{s.data, s.col, s.row} }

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
	var buffer *stripBuffer
	if b.col != 1 || (b.row >= largeStride && min(m, k) >= rowsForCopy) {
		buffer = stripBuffers.Get().(*stripBuffer)
		defer stripBuffers.Put(buffer)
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
	maxDepth := blockK
	if buffer == nil && b.row >= largeStride && m < rowsForCopy {
		maxDepth = shallowK
	}
	prefetches := maxDepth == shallowK && isThin(m, n, k)
	for p := 0; p < k; p += maxDepth {
		depth := min(maxDepth, k-p)
		for i := 0; i < m; i += blockM {
			rows, blockA := min(blockM, m-i), a.from(i, p)
			if block != nil {
				blockA = block.pack(blockA, rows, depth)
			}
			for j := 0; j < n; j += width {
				columns := min(width, n-j)
				panel := b.from(p, j)
				if buffer != nil {
					if j%stripColumns == 0 {
						buffer.pack(panel, depth, min(stripColumns, n-j), width)
					}
					panel = buffer.panel(j%stripColumns, depth, width)
				}
				if prefetches { // The panels of a band together request the next band, in the order of its addresses.
					b.prefetchRange((p+depth)*b.row+j*shallowK, columns*shallowK)
				}
				gemmPanel(isa, rows, depth, blockA, panel, &c[i*ldc+j], ldc, columns, zero)
			}
		}
		zero = 0
	}
}

// panel returns the packed panel that starts at the given column of the strip.
func (s *stripBuffer) panel(column, depth, width int) strided {
	return strided{data: s[column/width*(depth*width+panelPadding):], row: width, col: 1}
}

// pack copies a depth×columns strip into s, as panels of the given width whose rows are contiguous.
func (s *stripBuffer) pack(strip strided, depth, columns, width int) {
	if strip.col != 1 {
		for c := 0; c < columns; c += 8 {
			packTransposedAVX2(&s.panel(c, depth, width).data[c%width], width, &strip.data[c*strip.col], strip.col, min(8, columns-c), depth)
		}
		return
	}
	full := columns / width
	for p := 0; p < depth && full > 0; p++ {
		copyRows(Rows{s[p*width:], depth*width + panelPadding}, Rows{strip.data[p*strip.row:], width}, full, width)
	}
	if c := full * width; c < columns {
		copyRows(Rows{s.panel(c, depth, width).data, width}, Rows{strip.data[c:], strip.row}, depth, columns-c)
	}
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
