package forest

import "math"

// quadraturePoint is a term of a rule that integrates f over [0, 1] as the sum of weight·f(x).
type quadraturePoint struct{ x, weight float64 }

// gaussLegendre returns the rule with n points that is exact for polynomials of degree 2n-1.
func gaussLegendre(n int) []quadraturePoint {
	rule := make([]quadraturePoint, n)
	for i := range rule {
		// This estimate of a root is so close that Newton's method converges in five steps.
		root := cosine(math.Pi * float64(4*i+3) / float64(4*n+2))
		var value, derivative float64
		for range 8 {
			value, derivative = legendre(n, root)
			root -= value / derivative
		}
		rule[i] = quadraturePoint{x: (1 - root) / 2, weight: 1 / ((1 - root) * (1 + root) * derivative * derivative)}
	}
	return rule
}

// legendre evaluates the Legendre polynomial of degree n, for x in (-1, 1).
func legendre(n int, x float64) (value, derivative float64) {
	value, previous := 1.0, 0.0
	for k := range n {
		value, previous = (float64(float64(2*k+1)*x*value)-float64(float64(k)*previous))/float64(k+1), value
	}
	return value, float64(n) * (previous - float64(x*value)) / ((1 - x) * (1 + x))
}

// cosine sums the Taylor series, for x in [0, π]. The last bits of math.Cos depend on the CPU.
func cosine(x float64) (sum float64) {
	for k, term := 0, 1.0; k < 30; k += 2 {
		sum += term
		term = -term * x * x / float64((k+1)*(k+2))
	}
	return sum
}
