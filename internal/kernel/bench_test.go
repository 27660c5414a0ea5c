package kernel

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// BenchmarkGemm covers the matrix products of a small dense network: one for the forward pass and two for the backward
// pass. Compare with the peak FMA rate: 16 (avx512) or 8 lanes × two FMA units × the clock rate.
func BenchmarkGemm(b *testing.B) {
	for _, size := range []struct {
		m, n, k        int
		transA, transB bool
	}{
		{m: 32, n: 64, k: 64},
		{m: 64, n: 64, k: 32, transA: true},
		{m: 32, n: 64, k: 64, transB: true},
		{m: 32, n: 10, k: 64},
		{m: 64, n: 128, k: 784},
		{m: 784, n: 128, k: 64, transA: true},
		{m: 64, n: 784, k: 128, transB: true},
		{m: 512, n: 512, k: 512},
		{m: 512, n: 512, k: 512, transA: true},
		{m: 512, n: 512, k: 512, transB: true},
		{m: 128, n: 1024, k: 1024},
		{m: 1024, n: 1024, k: 128, transA: true},
		{m: 128, n: 1024, k: 1024, transB: true},
		{m: 1, n: 1024, k: 1024},
	} {
		g := newGemmCase(rand.New(rand.NewPCG(1, 2)), size.m, size.n, size.k, size.transA, size.transB, normalFloat)
		for _, isa := range vectorISAs() {
			b.Run(fmt.Sprintf("%dx%dx%d/transA=%t/transB=%t/%s", size.m, size.n, size.k, size.transA, size.transB, isa), func(b *testing.B) {
				useISA(b, isa)
				b.SetBytes(int64(4 * (len(g.a) + len(g.b) + len(g.c))))
				for b.Loop() {
					Gemm(g.transA, g.transB, g.m, g.n, g.k, g.a, g.lda, g.b, g.ldb, g.c, g.ldc)
				}
				flops := 2 * float64(size.m) * float64(size.n) * float64(size.k) * float64(b.N)
				b.ReportMetric(flops/b.Elapsed().Seconds()/1e9, "GFLOP/s")
			})
		}
	}
}

// BenchmarkVector measures the vector functions on one embedding row and on vectors that fit in L1, in the last-level
// cache and in neither. Compare with the bandwidth of each level.
func BenchmarkVector(b *testing.B) {
	accessed := map[string]int{"Axpy": 2, "Add": 2, "Dot": 2, "Sum": 1, "Finite": 1, "Exp": 2, "Tanh": 2, "Relu": 2, "Momentum": 3, "Adam": 3, "FTRL": 3}
	for _, op := range operations {
		if accessed[op.name] == 0 {
			continue
		}
		for _, n := range []int{17, 1 << 11, 1 << 18, 1 << 24} {
			rng := rand.New(rand.NewPCG(1, 2))
			x, y, z := fill(rng, n, normalFloat), fill(rng, n, normalFloat), fill(rng, n, normalFloat)
			b.Run(fmt.Sprintf("%s/n=%d", op.name, n), func(b *testing.B) {
				b.SetBytes(int64(4 * n * accessed[op.name]))
				for b.Loop() {
					op.run(x, y, z)
				}
			})
		}
	}
}

// BenchmarkMomentumWithSum compares the fused update with the separate calls, in blocks as a partition makes them.
func BenchmarkMomentumWithSum(b *testing.B) {
	const block = 4096
	for _, n := range []int{12 * block, 228 * block} {
		rng := rand.New(rand.NewPCG(1, 2))
		w, m, x, y := fill(rng, n, normalFloat), fill(rng, n, normalFloat), fill(rng, n, normalFloat), fill(rng, n, normalFloat)
		g := make([]float32, block)
		b.Run(fmt.Sprintf("fused/n=%d", n), func(b *testing.B) {
			reportFastest(b, func() {
				for i := 0; i < n; i += block {
					MomentumWithSum(w[i:i+block], m[i:i+block], x[i:i+block], y[i:i+block], 0.01, 0.1, 0.9)
				}
			})
		})
		b.Run(fmt.Sprintf("separate/n=%d", n), func(b *testing.B) {
			reportFastest(b, func() {
				for i := 0; i < n; i += block {
					AddTwo(g, x[i:i+block], y[i:i+block])
					Dot(g, g)
					Scale(0.01, g)
					Momentum(w[i:i+block], m[i:i+block], g, 0.1, 0.9)
				}
			})
		})
	}
}

// reportFastest benchmarks f and also reports its fastest call, which other processes disturb less than the mean.
func reportFastest(b *testing.B, f func()) {
	b.Helper()
	fastest := time.Duration(math.MaxInt64)
	for b.Loop() {
		start := time.Now()
		f()
		fastest = min(fastest, time.Since(start))
	}
	b.ReportMetric(float64(fastest), "min-ns/op")
}

// BenchmarkProduct covers the three products of a dense layer, with a given percentage of nonzero elements in A.
func BenchmarkProduct(b *testing.B) {
	for _, size := range [][3]int{{128, 1024, 1024}, {64, 256, 256}, {512, 429, 64}, {8, 4096, 4096}} {
		rows, inputs, units := size[0], size[1], size[2]
		for _, percent := range []int{100, 55, 40} {
			rng := rand.New(rand.NewPCG(1, 2))
			in, delta := fill(rng, rows*inputs, withZeros(percent)), fill(rng, rows*units, withZeros(percent))
			weight, out := fill(rng, inputs*units, normalFloat), make([]float32, max(rows, inputs)*max(inputs, units))
			run := func(name string, product func()) {
				b.Run(fmt.Sprintf("%dx%dx%d/%s/nonzero=%d", rows, inputs, units, name, percent), func(b *testing.B) { reportFastest(b, product) })
			}
			run("forward", func() { Product(false, false, rows, units, inputs, in, inputs, weight, units, out, units) })
			run("inputs", func() { Product(false, true, rows, inputs, units, delta, units, weight, units, out, inputs) })
			run("weights", func() { Product(true, false, inputs, units, rows, in, inputs, delta, units, out, units) })
		}
	}
}
