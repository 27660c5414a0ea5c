package kernel

// PanelWidth is the largest number of columns that PanelProduct computes.
const PanelWidth = 32

// Accumulation specifies how PanelProduct combines A·B with C. ./asm has the same values.
type Accumulation int

const (
	// Continue starts the chain of each output at its value in C, as [Gemm] does.
	Continue Accumulation = iota
	// Replace ignores C, as [Product] does.
	Replace
	// AddLast computes the product as [Product] does, and then adds it to C.
	AddLast
)

// PanelProduct multiplies A, which is m×k, with a narrow B, which is k×n. It copies neither, so it suits a B that was divided into
// panels in advance. The rows of A may overlap. k must be at least 1.
func PanelProduct(mode Accumulation, m, n, k int, a, b, c Rows) {
	if k < 1 || n > PanelWidth || b.Stride < n {
		panic("kernel: PanelProduct: B is not a panel")
	}
	if checkRows(m, n, c) && checkRows(m, k, a) && checkRows(k, n, b) {
		panelProduct(mode, m, n, k, a, b, c)
	}
}

// StripWidth is the number of columns of a strip; see StripProduct.
const StripWidth = 128

// StripProduct is a shortcut for [Product] that skips the zeros of A, such as those that ReLU leaves. B must be finite, and consists of
// row-major strips, one after the other. It does nothing and reports false if A has too few zeros, or if the CPU lacks the shortcut.
func StripProduct(m, n, k int, a Rows, b []float32, c Rows) (ok bool) {
	checkLengths("StripProduct", len(b), n/StripWidth*StripWidth*k, n*k)
	return checkRows(m, n, c) && checkRows(m, k, a) && stripProduct(m, n, k, a, b, c)
}

// panelProductByGemm is PanelProduct for an instruction set whose microkernel lacks AddLast.
func panelProductByGemm(mode Accumulation, m, n, k int, a, b, c Rows) {
	if mode != AddLast {
		gemm(mode == Replace, false, false, m, n, k, a.Data, a.Stride, b.Data, b.Stride, c.Data, c.Stride)
		return
	}
	const tileRows = 32
	var tile [tileRows * PanelWidth]float32
	for i := 0; i < m; i += tileRows {
		rows := min(tileRows, m-i)
		gemm(true, false, false, rows, n, k, a.Data[i*a.Stride:], a.Stride, b.Data, b.Stride, tile[:], PanelWidth)
		addRows(Rows{c.Data[i*c.Stride:], c.Stride}, Rows{tile[:], PanelWidth}, rows, n)
	}
}
