package kernel

import (
	"math/rand/v2"
	"testing"
)

// gemmCase is a matrix product with its operands and their memory layout.
type gemmCase struct {
	overwrite      bool // call Product instead of Gemm
	transA, transB bool
	m, n, k        int
	lda, ldb, ldc  int
	a, b, c        []float32
}

func newGemmCase(rng *rand.Rand, m, n, k int, transA, transB bool, values func(*rand.Rand) float32) gemmCase {
	g := gemmCase{transA: transA, transB: transB, m: m, n: n, k: k}
	rowsA, colsA, rowsB, colsB := m, k, k, n
	if transA {
		rowsA, colsA = k, m
	}
	if transB {
		rowsB, colsB = n, k
	}
	padding := rng.IntN(3)
	g.lda, g.ldb, g.ldc = colsA+padding, colsB+padding, n+padding
	g.a, g.b, g.c = fill(rng, rowsA*g.lda, values), fill(rng, rowsB*g.ldb, values), fill(rng, m*g.ldc, values)
	return g
}

// run returns C after the product.
func (g gemmCase) run() []float32 {
	c := append([]float32(nil), g.c...)
	multiply := Gemm
	if g.overwrite {
		multiply = Product
	}
	multiply(g.transA, g.transB, g.m, g.n, g.k, g.a, g.lda, g.b, g.ldb, c, g.ldc)
	return c
}

// reference computes the product naively from the definition.
func (g gemmCase) reference() []float32 {
	c := append([]float32(nil), g.c...)
	for i := range g.m {
		for j := range g.n {
			if g.overwrite {
				c[i*g.ldc+j] = 0
			}
			for p := range g.k {
				a, b := i*g.lda+p, p*g.ldb+j
				if g.transA {
					a = p*g.lda + i
				}
				if g.transB {
					b = j*g.ldb + p
				}
				c[i*g.ldc+j] = fma32(g.a[a], g.b[b], c[i*g.ldc+j])
			}
		}
	}
	return c
}

func TestGemm(t *testing.T) {
	for _, isa := range append(vectorISAs(), "portable") {
		t.Run(isa, func(t *testing.T) {
			useISA(t, isa)
			check := func(seed uint64, m, n, k int, values func(*rand.Rand) float32) {
				t.Helper()
				for variant := range 8 {
					g := newGemmCase(rand.New(rand.NewPCG(seed, 2)), m, n, k, variant&1 != 0, variant&2 != 0, values)
					g.overwrite = variant&4 != 0
					got, want := g.run(), g.reference()
					if i := firstDifference(got, want); i >= 0 {
						t.Fatalf("m=%d n=%d k=%d fresh=%t transA=%t transB=%t: C[%d,%d] = %x, want %x",
							m, n, k, g.overwrite, g.transA, g.transB, i/g.ldc, i%g.ldc, got[i], want[i])
					}
				}
			}
			for m := range 18 {
				for _, n := range []int{0, 1, 7, 8, 9, 15, 16, 17, 31, 32, 33, 70} {
					check(uint64(m*100+n), m, n, 5, normalFloat)
				}
			}
			for _, k := range []int{0, 1, 2, 255, 256, 257, 520} { // around multiples of blockK
				check(uint64(k), 9, 35, k, normalFloat)
			}
			check(1, 515, 3, 2, normalFloat)   // more than one block of rows
			check(1, 40, 300, 9, normalFloat)  // large row stride in B
			check(1, 33, 283, 35, normalFloat) // two packed strips, the last with a partial panel
			check(1, 258, 130, 3, normalFloat) // large stride in a transposed A
			rng := rand.New(rand.NewPCG(3, 4))
			for seed := range uint64(30) {
				check(seed, rng.IntN(40), rng.IntN(70), rng.IntN(60), anyFloat)
			}
		})
	}
}

func TestGemmPanicsOnShortOperands(t *testing.T) {
	defer func() {
		const want = "kernel: Gemm: B has 11 elements for 3×4 with stride 4"
		if got := recover(); got != want {
			t.Errorf("panic %v, want %q", got, want)
		}
	}()
	Gemm(false, false, 2, 4, 3, make([]float32, 6), 3, make([]float32, 11), 4, make([]float32, 8), 4)
}

// TestProductWithFewRows covers the shapes for which B is prefetched.
func TestProductWithFewRows(t *testing.T) {
	for i, size := range [][3]int{{1, 515, 513}, {9, 4099, 65}, {16, 61, 4349}, {2, 61, 4353}, {3, 1 << 18, 1}} {
		for variant := range 4 {
			seed := uint64(4*i + variant)
			rng := rand.New(rand.NewPCG(seed, 6))
			g := newGemmCase(rng, size[0], size[1], size[2], variant&1 != 0, variant&2 != 0, normalFloat)
			for range 20 {
				g.b[rng.IntN(len(g.b))] = anyFloat(rng)
			}
			g.overwrite = true
			g.checkISAs(t, seed)
		}
	}
}

// checkISAs compares the product in each SIMD instruction set with the reference.
func (g gemmCase) checkISAs(t *testing.T, seed uint64) {
	t.Helper()
	want := g.reference()
	for _, isa := range vectorISAs() {
		useISA(t, isa)
		got := g.run()
		if i := firstDifference(got, want); i >= 0 {
			t.Fatalf("%s, seed %d, m=%d n=%d k=%d: C[%d,%d] = %x, want %x", isa, seed, g.m, g.n, g.k, i/g.ldc, i%g.ldc, got[i], want[i])
		}
	}
}

// TestOneColumn covers the shortcuts for a layer with one unit.
func TestOneColumn(t *testing.T) {
	for seed := range uint64(64) {
		rng := rand.New(rand.NewPCG(seed, 8))
		values := []func(*rand.Rand) float32{withZeros(70), anyFloat}[seed/8%2]
		m := 1 + rng.IntN(300)
		g := newGemmCase(rng, m, 1, rng.IntN(40), seed&1 != 0, seed&2 != 0, values)
		g.overwrite, g.ldc = seed&4 != 0, 1
		g.checkISAs(t, seed)

		got, want := fill(rng, m+1, values), make([]float32, m+1)
		copy(want, got)
		SumRows(got[m:], got[:m], m, 1)
		AddRow(got[:m], m, 1, got[m:])
		sumRowsPortable(want[m:], want[:m], m, 1)
		addRowPortable(want[:m], m, 1, want[m:])
		if i := firstDifference(got, want); i >= 0 {
			t.Fatalf("seed %d: element %d is %x after SumRows and AddRow, want %x", seed, i, got[i], want[i])
		}
	}
}
