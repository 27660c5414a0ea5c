package bench

import (
	"context"
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// vectorLength keeps four slices of float32 within a first-level cache of 32 KiB.
const vectorLength = 2000

// Kernel measures the loops that all training is made of, on one thread, against the same written plainly in Go.
func Kernel(ctx context.Context, o Options) ([]Row, error) {
	s := newSuite(o)
	for _, size := range [][3]int{{64, 512, 512}, {64, 128, 784}, {512, 512, 512}, {1024, 1024, 1024}, {2048, 2048, 2048}} {
		if err := s.run(ctx, product(size[0], size[1], size[2])); err != nil {
			return nil, err
		}
	}
	for _, f := range vectorFigures() {
		if err := s.run(ctx, f); err != nil {
			return nil, err
		}
	}
	return s.rows, nil
}

func numbers(n int, stream uint64) []float32 {
	values := make([]float32, n)
	random.Uniform(values, random.Key{Stream: stream}, 0)
	return values
}

// product multiplies an m×k by a k×n matrix.
func product(m, n, k int) figure {
	var a, b, c []float32
	prepare := func() {
		if a == nil {
			a, b, c = numbers(m*k, 1), numbers(k*n, 2), make([]float32, m*n)
		}
	}
	// The plain loop is as fast for a few rows, and a large product would take it seconds.
	rows := min(m, 16)
	operations := func(rows int) float64 { return 2 * float64(rows) * float64(n) * float64(k) / 1e9 }
	return figure{
		name: fmt.Sprintf("kernel/gemm/%dx%dx%d", m, n, k), unit: "GFLOP/s", clock: "processor", against: "a naive triple loop in Go",
		value: rate(processor, operations(m), always(func() {
			prepare()
			kernel.Gemm(false, false, m, n, k, a, k, b, n, c, n)
		})),
		reference: rate(processor, operations(rows), always(func() { plainProduct(rows, n, k, a, b, c) })),
	}
}

// plainProduct has the loops in the order that suits the cache: the inner one runs along rows of b and c.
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

// vectorFigures are loops over one record, row or part of a model that is in the cache. Values stay finite and normal however
// often they run.
func vectorFigures() []figure {
	x, y, g := numbers(vectorLength, 3), numbers(vectorLength, 4), numbers(vectorLength, 5)
	m, v := make([]float32, vectorLength), make([]float32, vectorLength)
	sum := make([]float32, 1)
	const pace, epsilon = 1e-6, 1e-8 // the learning rate, and what keeps it from a division by 0
	loops := []struct {
		name        string
		fast, plain func()
	}{
		{"axpy", func() { kernel.Axpy(pace, x, y) }, func() {
			for i := range y {
				y[i] += pace * x[i]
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
		{"momentum", func() { kernel.Momentum(y, m, g, pace, 0.9) }, func() {
			for i := range y {
				m[i] = 0.9*m[i] + g[i]
				y[i] -= pace * m[i]
			}
		}},
		{"adagrad", func() { kernel.Adagrad(y, v, g, pace, epsilon) }, func() {
			for i := range y {
				v[i] += g[i] * g[i]
				y[i] -= pace * g[i] / (float32(math.Sqrt(float64(v[i]))) + epsilon)
			}
		}},
		{"adam", func() { kernel.Adam(y, m, v, g, pace, 0.9, 0.999, epsilon, 1000) }, func() {
			plainAdam(y, m, v, g, pace, epsilon)
		}},
		{"ftrl", func() { kernel.FTRL(y, m, v, g, 0.1, 1, pace, 0) }, func() { plainFTRL(y, m, v, g, 0.1, 1, pace) }},
	}
	figures := make([]figure, len(loops))
	for i, loop := range loops {
		figures[i] = figure{
			name: "kernel/" + loop.name, unit: "Gvalues/s", clock: "processor", against: "a plain Go loop",
			value:     rate(processor, vectorLength/1e9, always(loop.fast)),
			reference: rate(processor, vectorLength/1e9, always(loop.plain)),
		}
	}
	return figures
}

func plainAdam(w, m, v, g []float32, pace, epsilon float32) {
	const beta1, beta2, step = 0.9, 0.999, 1000
	correct1 := float32(1 / (1 - math.Pow(beta1, step)))
	correct2 := float32(1 / (1 - math.Pow(beta2, step)))
	for i := range w {
		m[i] = beta1*m[i] + (1-beta1)*g[i]
		v[i] = beta2*v[i] + (1-beta2)*g[i]*g[i]
		w[i] -= pace * m[i] * correct1 / (float32(math.Sqrt(float64(v[i]*correct2))) + epsilon)
	}
}

func plainFTRL(w, z, n, g []float32, pace, beta, l1 float32) {
	for i := range w {
		root := float32(math.Sqrt(float64(n[i] + g[i]*g[i])))
		z[i] += g[i] - (root-float32(math.Sqrt(float64(n[i]))))/pace*w[i]
		n[i] += g[i] * g[i]
		w[i] = 0
		if z[i] > l1 || z[i] < -l1 {
			w[i] = (float32(math.Copysign(float64(l1), float64(z[i]))) - z[i]) / ((beta + root) / pace)
		}
	}
}
