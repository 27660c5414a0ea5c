package kernel

import "math"

// Operation is an elementwise function of two numbers, a and b. A comparison gives 1 or 0.
type Operation int

// The operations of Combine.
const (
	Plus Operation = iota
	Minus
	Times
	Over
	// Larger and Smaller follow Go's max and min.
	Larger
	Smaller
	IsEqual
	IsLess
	IsAtMost
	// KeepIf is a unless b is 0. It is then -0, which any sum ignores.
	KeepIf
	// Leak is a·b if a is negative, and otherwise a.
	Leak
)

// Operand is an argument of Combine.
type Operand struct {
	Rows
	// IsColumn repeats the first element of each row.
	IsColumn bool
}

// width returns the number of elements that are read from each row.
func (o Operand) width(cols int) int {
	if o.IsColumn {
		return 1
	}
	return cols
}

// Combine sets each element of dst to op(a, b). At most one operand may be a column. dst may be an operand that is not.
func Combine(op Operation, dst Rows, a, b Operand, rows, cols int) {
	if a.IsColumn && b.IsColumn {
		panic("kernel: Combine: both operands are columns")
	}
	if checkRows(rows, cols, dst) && checkRows(rows, a.width(cols), a.Rows) && checkRows(rows, b.width(cols), b.Rows) {
		combine(op, dst, a, b, rows, cols)
	}
}

// MultiplyAddRows adds the products of each row of src with factors to dst: dst[r][c] = fma(src[r][c], factors[c], dst[r][c]).
func MultiplyAddRows(dst, src Rows, factors []float32, rows int) {
	if checkRows(rows, len(factors), dst, src) {
		multiplyAddRows(dst, src, factors, rows)
	}
}

// Sqrt sets dst[i] to the square root of src[i]. dst may alias src.
func Sqrt(dst, src []float32) {
	checkLengths("Sqrt", len(dst), len(src))
	sqrt(dst, src)
}

// Erf sets dst[i] to the error function of src[i], within 5e-7. dst may alias src.
func Erf(dst, src []float32) {
	checkLengths("Erf", len(dst), len(src))
	erf(dst, src)
}

func combinePortable(op Operation, dst Rows, a, b Operand, rows, cols int) {
	aStep, bStep := min(a.width(cols)-1, 1), min(b.width(cols)-1, 1)
	for r := range rows {
		x, y, to := a.row(r, a.width(cols)), b.row(r, b.width(cols)), dst.row(r, cols)
		switch op { // The usual operations get loops without a branch.
		case Plus:
			for c := range to {
				to[c] = x[c*aStep] + y[c*bStep]
			}
		case Times:
			for c := range to {
				to[c] = x[c*aStep] * y[c*bStep]
			}
		default:
			for c := range to {
				to[c] = op.apply(x[c*aStep], y[c*bStep])
			}
		}
	}
}

// apply computes any operation but Plus and Times.
func (op Operation) apply(a, b float32) float32 {
	switch {
	case op == Minus:
		return a - b
	case op == Over:
		return a / b
	case op == Larger:
		return max(a, b)
	case op == Smaller:
		return min(a, b)
	case op == Leak && a < 0:
		return a * b
	case op == Leak, op == KeepIf && b != 0:
		return a
	case op == KeepIf:
		return math.Float32frombits(1 << 31)
	case op == IsEqual && a == b, op == IsLess && a < b, op == IsAtMost && a <= b:
		return 1
	}
	return 0
}

func multiplyAddRowsPortable(dst, src Rows, factors []float32, rows int) {
	for r := range rows {
		to := dst.row(r, len(factors))
		for c, x := range src.row(r, len(factors)) {
			to[c] = fma32(x, factors[c], to[c])
		}
	}
}

func sqrtPortable(dst, src []float32) {
	for i, x := range src {
		dst[i] = float32(math.Sqrt(float64(x)))
	}
}
