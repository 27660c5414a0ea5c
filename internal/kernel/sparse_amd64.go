//go:build !noasm

package kernel

import (
	"math"
	"sync"
)

// The sparse product skips the zeros of A, such as those that ReLU leaves. DESIGN.md explains why that changes no bit.
const (
	// A panel of B has sparseDepth × sparseColumns elements and stays in the L1 cache. ./asm has the same two values.
	sparseDepth   = 64
	sparseColumns = StripWidth
	sparseRows    = 128 // rows of A per block

	// Skipping pays only with enough rows to amortize packing B, and up to this percentage of nonzero elements in A.
	minSparseRows    = 64
	maxSparsePercent = 60
	// maxSparseK bounds the memory for a packed block of A.
	maxSparseK = 4096
)

// sparseBuffer holds the packed operands of a sparse product.
type sparseBuffer struct {
	panel [sparseDepth * sparseColumns]float32
	sums  [sparseRows * sparseColumns]float32 // partial sums of a tile of C
	zeros [sparseColumns]float32
	// runs has the offsets, within B, of the runs of sparseDepth contiguous elements that form a panel.
	runs [sparseRows]int
	// slabs is a packed block of A.
	slabs []*slab
}

// slab holds sparseDepth columns of a block of A. Bit p of masks[i] is set if element p of row i is nonzero.
type slab struct {
	values [sparseRows * sparseDepth]float32
	masks  [sparseRows]uint64
}

var sparseBuffers = sync.Pool{New: func() any { return new(sparseBuffer) }}

// prefersSparse reports whether multiplySparse is supported and likely to be faster than multiply.
func prefersSparse(m, n, k int, a strided) bool {
	return m >= minSparseRows && n >= sparseColumns && isSparse(m, k, a)
}

// isSparse reports whether the zeros of A can be skipped, and whether a sample has enough of them.
func isSparse(m, k int, a strided) bool {
	if !useAVX512() || k < sparseDepth || k > maxSparseK {
		return false
	}
	// The sample is a run of contiguous elements from each of a few evenly spaced places.
	const numSamples = 8
	lines, length, stride := m, k, a.row
	if a.col != 1 {
		lines, length, stride = k, m, a.col
	}
	nonzero := 0
	for i := range numSamples {
		start := i*lines/numSamples*stride + i*(length-sparseDepth)/numSamples
		for _, x := range a.data[start:][:sparseDepth] {
			nonzero += int(min(math.Float32bits(x)<<1, 1))
		}
	}
	return 100*nonzero <= maxSparsePercent*numSamples*sparseDepth
}

// multiplySparse sets C to A·B, tile by tile. It leaves incomplete tiles at the right edge to multiply, and also those
// in which skipping could have changed a bit.
func multiplySparse(m, n, k int, a, b strided, c []float32, ldc int) {
	s := sparseBuffers.Get().(*sparseBuffer)
	defer sparseBuffers.Put(s)
	s.locateRuns(b)
	full := n - n%sparseColumns
	for i := 0; i < m; i += sparseRows {
		rows, block := min(sparseRows, m-i), a.from(i, 0)
		s.packBlock(block, rows, k)
		for j := 0; j < full; j += sparseColumns {
			strip, next, tile := b.from(0, j), b.from(0, (j+sparseColumns)%full), c[i*ldc+j:]
			if !s.multiplyTile(rows, k, strip, next, false, tile, ldc) {
				multiply(true, rows, sparseColumns, k, block, strip, tile, ldc)
			}
		}
	}
	if full < n {
		multiply(true, m, n-full, k, a, b.from(0, full), c[full:], ldc)
	}
}

func stripProduct(m, n, k int, a Rows, b []float32, c Rows) bool {
	left := strided{a.Data, a.Stride, 1}
	if !isSparse(m, k, left) {
		return false
	}
	s := sparseBuffers.Get().(*sparseBuffer)
	defer sparseBuffers.Put(s)
	s.locateRuns(strided{b, sparseColumns, 1})
	for i := 0; i < m; i += sparseRows {
		rows, block := min(sparseRows, m-i), left.from(i, 0)
		s.packBlock(block, rows, k)
		for j := 0; j < n; j += sparseColumns {
			strip, next := strided{b[j*k:], sparseColumns, 1}, strided{b[(j+sparseColumns)%n*k:], sparseColumns, 1}
			if tile := c.Data[i*c.Stride+j:]; !s.multiplyTile(rows, k, strip, next, true, tile, c.Stride) {
				multiply(true, rows, sparseColumns, k, block, strip, tile, c.Stride)
			}
		}
	}
	return true
}

// locateRuns sets s.runs for the layout of b.
func (s *sparseBuffer) locateRuns(b strided) {
	const runsPerRow = sparseColumns / sparseDepth
	for i := range s.runs {
		if b.col == 1 {
			s.runs[i] = i/runsPerRow*b.row + i%runsPerRow*sparseDepth
		} else {
			s.runs[i] = i * b.col
		}
	}
}

// packBlock copies a rows×k block of A into s.slabs.
func (s *sparseBuffer) packBlock(block strided, rows, k int) {
	for p := 0; p < k; p += sparseDepth {
		if p/sparseDepth == len(s.slabs) {
			s.slabs = append(s.slabs, new(slab))
		}
		slab, depth := s.slabs[p/sparseDepth], min(sparseDepth, k-p)
		block.from(0, p).copyTo(slab.values[:], sparseDepth, rows, depth)
		nonzeroMasksAVX512(slab.masks[:rows], &slab.values[0], sparseDepth, depth)
	}
}

// multiplyTile sets a tile of C to the product of the packed block and a strip of B, and prefetches the start of the
// next strip. It reports whether the result is exact; otherwise the tile is unspecified. isPacked is set if the strip is
// consecutive and finite.
func (s *sparseBuffer) multiplyTile(rows, k int, strip, nextStrip strided, isPacked bool, tile []float32, ldc int) (isExact bool) {
	src, srcRow := &s.zeros[0], 0
	for p := 0; p < k; p += sparseDepth {
		slab, depth := s.slabs[p/sparseDepth], min(sparseDepth, k-p)
		panel := strip.from(p, 0).data
		if !isPacked {
			panel = s.panel[:]
			strip.from(p, 0).copyTo(panel, sparseColumns, depth, sparseColumns)
			if !finitePanelAVX512(&panel[0], depth) {
				return false
			}
		}
		dst, dstRow, next := &tile[0], ldc, nextStrip
		if p+depth < k {
			dst, dstRow, next = &s.sums[0], sparseColumns, strip.from(p+depth, 0)
		}
		isExact = !sparsePanelAVX512(slab.masks[:rows], &slab.values[0], &panel[0], src, srcRow, dst, dstRow, &next.data[0], &s.runs[0])
		src, srcRow = dst, dstRow
	}
	return isExact
}
