//go:build !noasm

package kernel

// A thin product has so few rows that reading B takes longer than multiplying, unless B is in the cache.
const (
	maxThinRows = 16
	// minThinElements is the size of B from which it is unlikely to be cached. Prefetching slows a smaller one down.
	minThinElements = 1 << 18
	// thinRun is the number of elements per row of the stored B that multiplyThin reads between two prefetches.
	thinRun = 64
)

func isThin(m, n, k int) bool { return m <= maxThinRows && n*k >= minThinElements }

// prefetchRange prefetches the elements of s.data in [first, first+count) that exist.
func (s strided) prefetchRange(first, count int) {
	if first < len(s.data) {
		prefetchRun(s.data[first:min(first+count, len(s.data))])
	}
}

// thinFits reports whether a transposed A with k rows, and its padding, fit into a blockBuffer.
func thinFits(k int) bool { return (k+3)*maxThinRows <= len(blockBuffer{}) }

// multiplyThin sets C to A·B for a thin product with a transposed B, on AVX-512. It computes the transpose of C, so that
// it packs the small A instead of B, and reads B in the order of its addresses.
func multiplyThin(m, n, k int, a, b strided, c []float32, ldc int) {
	const tileColumns = 8 // the rows of the microkernel
	packed := blockBuffers.Get().(*blockBuffer)
	defer blockBuffers.Put(packed)
	a.transposed().copyTo(packed[:], maxThinRows, k, m)
	left, right := b.transposed(), strided{packed[:], maxThinRows, 1}
	var sums [tileColumns * maxThinRows]float32
	for j := 0; j < n; j += tileColumns {
		columns := min(tileColumns, n-j)
		for p, zero := 0, 1; p < k; p, zero = p+thinRun, 0 {
			depth := min(thinRun, k-p)
			left.prefetchRange((j+tileColumns)*left.row+p*tileColumns, depth*tileColumns)
			gemmPanel(avx512, columns, depth, left.from(j, p), right.from(p, 0), &sums[0], maxThinRows, m, zero)
		}
		for i := range m {
			for column := range columns {
				c[i*ldc+j+column] = sums[column*maxThinRows+i]
			}
		}
	}
}
