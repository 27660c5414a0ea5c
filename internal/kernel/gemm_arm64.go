//go:build !noasm

package kernel

import "sync"

const (
	panelColumns = 16  // width of a panel of B and C
	blockK       = 256 // rows of B per panel, sized to stay in the L1 cache
	blockM       = 256 // rows of A per block, sized to stay in the L2 cache

	// Rows of B that are largeStride or more elements apart map to few cache sets and cause conflict misses. Such a
	// panel is packed if A has at least rowsForCopy rows, which amortizes the copy.
	largeStride = 256
	rowsForCopy = 32

	// Likewise, a block of a transposed A is packed if B has at least columnsForCopy columns. The packed columns are
	// blockColumn elements apart, so they map to different cache sets.
	columnsForCopy = 128
	blockColumn    = blockM + 16
)

// gemmBuffers holds the packed operands of one product.
type gemmBuffers struct {
	a [blockK * blockColumn]float32
	b [blockK * panelColumns]float32
	c [blockM * panelColumns]float32
}

var gemmBufferPool = sync.Pool{New: func() any { return new(gemmBuffers) }}

// gemm works panel by panel. C carries the partial sums from one block of k to the next, so blocking does not change the
// order of summation.
func gemm(overwrite, transA, transB bool, m, n, k int, a []float32, lda int, b []float32, ldb int, c []float32, ldc int) {
	if !useNEON() {
		gemmPortable(overwrite, transA, transB, m, n, k, a, lda, b, ldb, c, ldc)
		return
	}
	buffers := gemmBufferPool.Get().(*gemmBuffers)
	defer gemmBufferPool.Put(buffers)
	aRow, aCol := strides(transA, lda)
	bRow, bCol := strides(transB, ldb)
	for p := 0; p < k; p += blockK {
		depth := min(blockK, k-p)
		for i := 0; i < m; i += blockM {
			rows, block := min(blockM, m-i), strided{a, aRow, aCol}.from(i, p)
			if aCol >= largeStride && n >= columnsForCopy {
				copyRows(Rows{buffers.a[:], blockColumn}, Rows{block.data, aCol}, depth, rows)
				block = strided{buffers.a[:], 1, blockColumn}
			}
			for j := 0; j < n; j += panelColumns {
				columns, panel := min(panelColumns, n-j), strided{b, bRow, bCol}.from(p, j)
				if bCol != 1 || columns < panelColumns || (bRow >= largeStride && rows >= rowsForCopy) {
					panel = buffers.packPanel(panel, depth, columns)
				}
				buffers.multiplyPanel(overwrite && p == 0, rows, columns, depth, block, panel, c[i*ldc+j:], ldc)
			}
		}
	}
}

// multiplyPanel adds A·B to the n ≤ panelColumns columns of C; if overwrite is set, it replaces them. The assembly always
// computes a full panel, so a narrower one passes through a buffer, whose other columns are ignored.
func (g *gemmBuffers) multiplyPanel(overwrite bool, m, n, k int, a, b strided, c []float32, ldc int) {
	if n == panelColumns {
		gemmPanelNEON(m, k, &a.data[0], a.row, a.col, &b.data[0], b.row, &c[0], ldc, overwrite)
		return
	}
	if !overwrite {
		copyRows(Rows{g.c[:], panelColumns}, Rows{c, ldc}, m, n)
	}
	gemmPanelNEON(m, k, &a.data[0], a.row, a.col, &b.data[0], b.row, &g.c[0], panelColumns, overwrite)
	copyRows(Rows{c, ldc}, Rows{g.c[:], panelColumns}, m, n)
}

// packPanel copies a depth×columns panel of op(B) so that each row is contiguous and panelColumns wide.
func (g *gemmBuffers) packPanel(panel strided, depth, columns int) strided {
	packed := strided{g.b[:], panelColumns, 1}
	if panel.col == 1 {
		copyRows(Rows{g.b[:], panelColumns}, Rows{panel.data, panel.row}, depth, columns)
		return packed
	}
	for j := 0; j < columns; j += 4 {
		width, p := min(4, columns-j), 0
		if width == 4 && depth >= 4 {
			p = depth &^ 3
			packTransposedNEON(&g.b[j], panelColumns, &panel.data[j*panel.col], panel.col, p)
		}
		for ; p < depth; p++ {
			for column := j; column < j+width; column++ {
				g.b[p*panelColumns+column] = panel.data[column*panel.col+p]
			}
		}
	}
	return packed
}

// gemmPanelNEON adds A·B to C, or replaces C if overwrite is set. A is m×k with k ≥ 1, and B and C have panelColumns
// columns. Strides are in elements.
//
//go:noescape
func gemmPanelNEON(m, k int, a *float32, aRow, aCol int, b *float32, bRow int, c *float32, cRow int, overwrite bool)

// packTransposedNEON sets the n×4 matrix dst to the transpose of the 4×n matrix src. n is a positive multiple of 4.
//
//go:noescape
func packTransposedNEON(dst *float32, dstRow int, src *float32, srcRow, n int)
