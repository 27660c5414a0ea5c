//go:build !noasm

package kernel

import "github.com/weir-ml/weir/internal/kernel/approx"

// The constants of math_arm64.s, which loads each table into V16 to V31.
var (
	expConstants = [16]float32{
		approx.Log2E, approx.RoundToInt, approx.Ln2High, approx.Ln2Low, // V16
		approx.Exp7, approx.Exp6, approx.Exp5, approx.Exp4, // V20
		approx.Exp3, approx.Exp2, 1, 89, // V24
		-104, -40, 2, -2, // V28
	}
	logConstants = [16]float32{
		approx.Log10, approx.Log9, approx.Log8, approx.Log7, // V16
		approx.Log6, approx.Log5, approx.Log4, approx.Log3, // V20
		approx.Log2, approx.Ln2Low, approx.Ln2High, 1, // V24
		0x1p-126, 0x1p23, -23, 2.0 / 3, // V28
	}
)

// Each of these functions performs the same operations as the portable loop of the same name.

//go:noescape
func axpyNEON(alpha float32, x, y []float32)

//go:noescape
func addNEON(dst, x []float32)

//go:noescape
func scaleNEON(alpha float32, x []float32)

//go:noescape
func divideNEON(divisor float32, x []float32)

//go:noescape
func dotNEON(x, y []float32) float32

//go:noescape
func sumNEON(x []float32) float32

//go:noescape
func finiteNEON(x []float32) bool

//go:noescape
func expNEON(dst, src []float32)

//go:noescape
func logNEON(dst, src []float32)

//go:noescape
func tanhNEON(dst, src []float32)

//go:noescape
func sigmoidNEON(dst, src []float32)

//go:noescape
func reluNEON(dst, src []float32)

//go:noescape
func reluGradNEON(dst, grad, out []float32)

//go:noescape
func tanhGradNEON(dst, grad, out []float32)

//go:noescape
func sigmoidGradNEON(dst, grad, out []float32)

//go:noescape
func momentumNEON(w, m, g []float32, rate, mu float32)

//go:noescape
func adagradNEON(w, s, g []float32, rate, epsilon float32)

//go:noescape
func adamNEON(w, m, v, g []float32, rate, epsilon, beta1, oneMinusBeta1, correction1, beta2, oneMinusBeta2, correction2 float32)

//go:noescape
func ftrlNEON(w, z, n, g []float32, invRate, beta, initScale, l1, l2 float32)

//go:noescape
func incrementalFTRLNEON(w, z, n, g []float32, invRate, beta, l1, l2 float32)

//go:noescape
func fingerprintNEON(lanes *[32]uint32, words []uint32, factor uint32)
