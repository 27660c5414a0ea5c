package kernel

import "fmt"

// Gemm computes C += op(A)·op(B), where op(X) is X, or its transpose if transX is set. All matrices are row-major:
// op(A) is m×k, op(B) is k×n and C is m×n. lda, ldb and ldc are the row strides in elements. C must not overlap A or B.
//
// Each output is one chain over ascending k: c = fma(a[i,0], b[0,j], c), then fma(a[i,1], b[1,j], c), and so on.
func Gemm(transA, transB bool, m, n, k int, a []float32, lda int, b []float32, ldb int, c []float32, ldc int) {
	if checkProduct(transA, transB, m, n, k, len(a), lda, len(b), ldb, len(c), ldc) && k > 0 {
		gemm(false, transA, transB, m, n, k, a, lda, b, ldb, c, ldc)
	}
}

// Product sets C to op(A)·op(B). It is equivalent to [Gemm] on a zeroed C, but avoids clearing and reading C.
func Product(transA, transB bool, m, n, k int, a []float32, lda int, b []float32, ldb int, c []float32, ldc int) {
	if !checkProduct(transA, transB, m, n, k, len(a), lda, len(b), ldb, len(c), ldc) {
		return
	}
	if k == 0 && ldc == n {
		clear(c[:m*n])
		return
	}
	if k == 0 {
		for i := range m {
			clear(c[i*ldc : i*ldc+n])
		}
		return
	}
	gemm(true, transA, transB, m, n, k, a, lda, b, ldb, c, ldc)
}

// checkProduct panics if a slice is too short for its matrix. It reports whether C is non-empty.
func checkProduct(transA, transB bool, m, n, k, a, lda, b, ldb, c, ldc int) bool {
	if m < 0 || n < 0 || k < 0 {
		panic(fmt.Sprintf("kernel: Gemm: negative size in m=%d n=%d k=%d", m, n, k))
	}
	if m == 0 || n == 0 {
		return false
	}
	checkOperand("C", c, m, n, ldc)
	if k == 0 {
		return true
	}
	if transA {
		checkOperand("A", a, k, m, lda)
	} else {
		checkOperand("A", a, m, k, lda)
	}
	if transB {
		checkOperand("B", b, n, k, ldb)
	} else {
		checkOperand("B", b, k, n, ldb)
	}
	return true
}

// checkOperand panics unless a slice of the given length can hold a rows×cols matrix. rows and cols are at least 1.
func checkOperand(name string, length, rows, cols, stride int) {
	if stride < cols || length < (rows-1)*stride+cols {
		panic(fmt.Sprintf("kernel: Gemm: %s has %d elements for %d×%d with stride %d", name, length, rows, cols, stride))
	}
}

func gemmPortable(overwrite, transA, transB bool, m, n, k int, a []float32, lda int, b []float32, ldb int, c []float32, ldc int) {
	aRow, aCol := strides(transA, lda)
	bRow, bCol := strides(transB, ldb)
	for i := range m {
		if overwrite {
			clear(c[i*ldc : i*ldc+n])
		}
		for p := range k {
			fmaRow(a[i*aRow+p*aCol], b[p*bRow:], bCol, c[i*ldc:i*ldc+n])
		}
	}
}

// strides returns the row and column strides of op(X), given the row stride of the stored matrix X.
func strides(transposed bool, stride int) (row, col int) {
	if transposed {
		return 1, stride
	}
	return stride, 1
}

// strided is a matrix view with explicit row and column strides.
type strided struct {
	data     []float32
	row, col int
}

// from returns the submatrix that starts at row i, column j.
func (s strided) from(i, j int) strided {
	return strided{data: s.data[i*s.row+j*s.col:], row: s.row, col: s.col}
}
