package model

import "github.com/weir-ml/weir/internal/kernel"

// SplitWith lets dense layers divide their large matrix products among up to the given number of threads. each must call do
// for every part, possibly concurrently, and return when all calls have. No sum is divided, so the result stays the same.
func (ws *Workspace) SplitWith(threads int, each func(parts int, do func(part int))) {
	ws.splitter = splitter{threads, each}
}

// splitter holds the arguments of SplitWith. The zero value splits nothing.
type splitter struct {
	threads int
	each    func(parts int, do func(part int))
}

// product holds the arguments of kernel.Product or, if adds is set, of kernel.Gemm. The rows of c are contiguous.
type product struct {
	adds, transA, transB bool
	m, n, k              int
	a, b, c              []float32
	lda, ldb             int
}

const (
	// minPartTerms is the least number of multiplications for which another thread pays off: about ten microseconds.
	minPartTerms = 1 << 20
	// Parts consist of whole tiles of the kernels.
	tileRows, tileColumns = 16, 128
)

// multiply computes a product as a grid of blocks. Each block reads only its share of the larger operand, if possible.
func (s splitter) multiply(p product) {
	parts := min(s.threads, p.m*p.n*p.k/minPartTerms)
	if parts <= 1 {
		p.compute(0, p.m, 0, p.n)
		return
	}
	rowTiles, columnTiles := (p.m-1)/tileRows+1, (p.n-1)/tileColumns+1
	across := min(parts, columnTiles)
	down := min(parts/across, rowTiles)
	if p.m >= p.n {
		down = min(parts, rowTiles)
		across = min(parts/down, columnTiles)
	}
	shared := p // Only this copy escapes to the heap.
	s.each(down*across, func(part int) {
		row := func(i int) int { return min(rowTiles*i/down*tileRows, shared.m) }
		column := func(j int) int { return min(columnTiles*j/across*tileColumns, shared.n) }
		i, j := part/across, part%across
		shared.compute(row(i), row(i+1), column(j), column(j+1))
	})
}

// compute computes the rows [top, bottom) and the columns [left, right) of c.
func (p *product) compute(top, bottom, left, right int) {
	a, b, c := top*p.lda, left, p.c[top*p.n+left:]
	if p.transA {
		a = top
	}
	if p.transB {
		b = left * p.ldb
	}
	if p.adds {
		kernel.Gemm(p.transA, p.transB, bottom-top, right-left, p.k, p.a[a:], p.lda, p.b[b:], p.ldb, c, p.n)
	} else {
		kernel.Product(p.transA, p.transB, bottom-top, right-left, p.k, p.a[a:], p.lda, p.b[b:], p.ldb, c, p.n)
	}
}
