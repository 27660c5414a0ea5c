package bench

import (
	"context"
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// vectorLength keeps four float32 slices within a 32 KiB L1 cache.
const vectorLength = 2000

// Kernel measures the numeric kernels on one thread. The references are equivalent plain Go loops.
func Kernel(ctx context.Context, o Options) ([]Row, error) {
	s := newSuite(o)
	for _, size := range [][3]int{{64, 512, 512}, {64, 128, 784}, {512, 512, 512}, {1024, 1024, 1024}, {2048, 2048, 2048}} {
		if err := s.run(ctx, gemmBenchmark(size[0], size[1], size[2])); err != nil {
			return nil, err
		}
	}
	for _, b := range vectorBenchmarks() {
		if err := s.run(ctx, b); err != nil {
			return nil, err
		}
	}
	return s.rows, nil
}

func randomFloats(n int, stream uint64) []float32 {
	values := make([]float32, n)
	random.Uniform(values, random.Key{Stream: stream}, 0)
	return values
}

// gemmBenchmark returns the benchmark that multiplies an m×k by a k×n matrix.
func gemmBenchmark(m, n, k int) benchmark {
	var a, b, c []float32
	prepare := func() {
		if a == nil {
			a, b, c = randomFloats(m*k, 1), randomFloats(k*n, 2), make([]float32, m*n)
		}
	}
	// The plain loop has the same rate on a few rows, and would take seconds on a large product.
	rows := min(m, 16)
	gigaflops := func(rows int) float64 { return 2 * float64(rows) * float64(n) * float64(k) / 1e9 }
	return benchmark{
		name: fmt.Sprintf("kernel/gemm/%dx%dx%d", m, n, k), unit: "GFLOP/s", clock: "processor", referenceName: "a naive triple loop in Go",
		value: rate(cpuTime, gigaflops(m), noError(func() {
			prepare()
			kernel.Gemm(false, false, m, n, k, a, k, b, n, c, n)
		})),
		reference: rate(cpuTime, gigaflops(rows), noError(func() { plainProduct(rows, n, k, a, b, c) })),
	}
}

// plainProduct is a naive matrix product in cache-friendly order: the inner loop runs along rows of b and c.
func plainProduct(m, n, k int, a, b, c []float32) {
	for i := range m {
		row := c[i*n : (i+1)*n]
		for l := range k {
			factor := a[i*k+l]
			for j, v := range b[l*n : (l+1)*n] {
				row[j] += factor * v
			}
		}
	}
}

// vectorBenchmarks returns the benchmarks of loops over cache-resident vectors. The values stay finite and normal for
// any number of iterations.
func vectorBenchmarks() []benchmark {
	x := randomFloats(vectorLength, 3)
	y := randomFloats(vectorLength, 4)
	g := randomFloats(vectorLength, 5)
	m, v := make([]float32, vectorLength), make([]float32, vectorLength)
	sum := make([]float32, 1)
	const lr, epsilon = 1e-6, 1e-8 // epsilon prevents division by 0
	loops := []struct {
		name        string
		fast, plain func()
	}{
		{"axpy", func() { kernel.Axpy(lr, x, y) }, func() {
			for i := range y {
				y[i] += lr * x[i]
			}
		}},
		{"dot", func() { sum[0] = kernel.Dot(x, g) }, func() {
			total := float32(0)
			for i := range x {
				total += x[i] * g[i]
			}
			sum[0] = total
		}},
		{"exp", func() { kernel.Exp(y, x) }, func() {
			for i := range y {
				y[i] = float32(math.Exp(float64(x[i])))
			}
		}},
		{"sigmoid", func() { kernel.Sigmoid(y, x) }, func() {
			for i := range y {
				y[i] = float32(1 / (1 + math.Exp(-float64(x[i]))))
			}
		}},
		{"momentum", func() { kernel.Momentum(y, m, g, lr, 0.9) }, func() {
			for i := range y {
				m[i] = 0.9*m[i] + g[i]
				y[i] -= lr * m[i]
			}
		}},
		{"adagrad", func() { kernel.Adagrad(y, v, g, lr, epsilon) }, func() {
			for i := range y {
				v[i] += g[i] * g[i]
				y[i] -= lr * g[i] / (float32(math.Sqrt(float64(v[i]))) + epsilon)
			}
		}},
		{"adam", func() { kernel.Adam(y, m, v, g, lr, 0.9, 0.999, epsilon, 1000) }, func() {
			plainAdam(y, m, v, g, lr, epsilon)
		}},
		{"ftrl", func() { kernel.FTRL(y, m, v, g, 0.1, 1, lr, 0) }, func() { plainFTRL(y, m, v, g, 0.1, 1, lr) }},
	}
	benchmarks := make([]benchmark, len(loops))
	for i, loop := range loops {
		benchmarks[i] = benchmark{
			name: "kernel/" + loop.name, unit: "Gvalues/s", clock: "processor", referenceName: "a plain Go loop",
			value:     rate(cpuTime, vectorLength/1e9, noError(loop.fast)),
			reference: rate(cpuTime, vectorLength/1e9, noError(loop.plain)),
		}
	}
	return benchmarks
}

func plainAdam(w, m, v, g []float32, lr, epsilon float32) {
	const beta1, beta2, step = 0.9, 0.999, 1000
	biasCorrection1 := float32(1 / (1 - math.Pow(beta1, step)))
	biasCorrection2 := float32(1 / (1 - math.Pow(beta2, step)))
	for i := range w {
		m[i] = beta1*m[i] + (1-beta1)*g[i]
		v[i] = beta2*v[i] + (1-beta2)*g[i]*g[i]
		w[i] -= lr * m[i] * biasCorrection1 / (float32(math.Sqrt(float64(v[i]*biasCorrection2))) + epsilon)
	}
}

func plainFTRL(w, z, n, g []float32, lr, beta, l1 float32) {
	for i := range w {
		root := float32(math.Sqrt(float64(n[i] + g[i]*g[i])))
		z[i] += g[i] - (root-float32(math.Sqrt(float64(n[i]))))/lr*w[i]
		n[i] += g[i] * g[i]
		w[i] = 0
		if z[i] > l1 || z[i] < -l1 {
			w[i] = (float32(math.Copysign(float64(l1), float64(z[i]))) - z[i]) / ((beta + root) / lr)
		}
	}
}
