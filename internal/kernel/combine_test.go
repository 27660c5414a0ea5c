package kernel

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestCombineFollowsItsDefinition(t *testing.T) {
	truth := func(b bool) float32 { return map[bool]float32{true: 1}[b] }
	definitions := map[Operation]func(a, b float32) float32{
		Plus:     func(a, b float32) float32 { return a + b },
		Minus:    func(a, b float32) float32 { return a - b },
		Times:    func(a, b float32) float32 { return a * b },
		Over:     func(a, b float32) float32 { return a / b },
		Larger:   func(a, b float32) float32 { return max(a, b) },
		Smaller:  func(a, b float32) float32 { return min(a, b) },
		IsEqual:  func(a, b float32) float32 { return truth(a == b) },
		IsLess:   func(a, b float32) float32 { return truth(a < b) },
		IsAtMost: func(a, b float32) float32 { return truth(a <= b) },
		Leak:     func(a, b float32) float32 { return []float32{a, a * b}[int(truth(a < 0))] },
		KeepIf:   func(a, b float32) float32 { return []float32{a, float32(math.Copysign(0, -1))}[int(truth(b == 0))] },
	}
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		rng := rand.New(rand.NewPCG(1, 2))
		for range 5000 {
			op, rows, cols, column := Operation(rng.IntN(len(definitions))), 1+rng.IntN(3), 1+rng.IntN(40), rng.IntN(3)
			var operands [2]Operand
			for i := range operands {
				o := Operand{IsColumn: i == column}
				o.Stride = rng.IntN(50)
				o.Data = fill(rng, (rows-1)*o.Stride+o.width(cols), anyFloat)
				operands[i] = o
			}
			dst := Rows{Stride: cols + rng.IntN(3)}
			dst.Data = fill(rng, rows*dst.Stride, normalFloat)
			want := slices.Clone(dst.Data)
			for r := range rows {
				for c := range cols {
					at := func(o Operand) float32 { return o.Data[r*o.Stride+c%o.width(cols)] }
					want[r*dst.Stride+c] = definitions[op](at(operands[0]), at(operands[1]))
				}
			}
			Combine(op, dst, operands[0], operands[1], rows, cols)
			if i := firstDifference(dst.Data, want); i >= 0 {
				t.Fatalf("%s, operation %d, %d×%d, column %d: element %d is %x, want %x", isa, op, rows, cols, column, i, dst.Data[i], want[i])
			}
		}
	}
}

func TestPanelProductEqualsGemm(t *testing.T) {
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		rng := rand.New(rand.NewPCG(3, 4))
		for range 600 {
			mode, m, n, k := Accumulation(rng.IntN(3)), 1+rng.IntN(40), 1+rng.IntN(PanelWidth), 1+rng.IntN(300)
			a, b, c := Rows{Stride: rng.IntN(k + 2)}, Rows{Stride: n + rng.IntN(3)}, Rows{Stride: n + rng.IntN(3)}
			a.Data, b.Data, c.Data = fill(rng, (m-1)*a.Stride+k, normalFloat), fill(rng, (k-1)*b.Stride+n, normalFloat), fill(rng, m*c.Stride, normalFloat)
			want := slices.Clone(c.Data)
			for i := range m {
				row := want[i*c.Stride:][:n]
				before := slices.Clone(row)
				gemmPortable(mode != Continue, false, false, 1, n, k, a.Data[i*a.Stride:], k, b.Data, b.Stride, row, n)
				if mode == AddLast {
					Add(row, before)
				}
			}
			PanelProduct(mode, m, n, k, a, b, c)
			if i := firstDifference(c.Data, want); i >= 0 {
				t.Fatalf("%s, mode %d, %d×%d×%d: element %d is %x, want %x", isa, mode, m, n, k, i, c.Data[i], want[i])
			}
		}
	}
}

func TestErfIsAccurate(t *testing.T) {
	var x []float32
	for i := -60_000; i <= 60_000; i++ {
		x = append(x, float32(i)/10_000)
	}
	x = append(x, float32(math.Inf(1)), float32(math.Inf(-1)), 1e30, 1e-30)
	got := make([]float32, len(x))
	Erf(got, x)
	for i := range x {
		if want := math.Erf(float64(x[i])); !(math.Abs(float64(got[i])-want) <= 5e-7) {
			t.Fatalf("erf(%g) = %g, want %g", x[i], got[i], want)
		}
	}
}

func TestStripProductEqualsProduct(t *testing.T) {
	rng, taken := rand.New(rand.NewPCG(5, 6)), 0
	for range 100 {
		m, n, k := 1+rng.IntN(140), StripWidth*(1+rng.IntN(2)), 50+rng.IntN(150)
		a, b := fill(rng, m*k, normalFloat), fill(rng, k*n, normalFloat)
		Relu(a, a)
		if rng.IntN(4) == 0 { // All products underflow.
			Scale(1e-30, a)
			Scale(1e-30, b)
		}
		var strips []float32
		for i := range n / StripWidth * k {
			strips = append(strips, b[i%k*n+i/k*StripWidth:][:StripWidth]...)
		}
		got, want := make([]float32, m*n), make([]float32, m*n)
		if !StripProduct(m, n, k, Rows{a, k}, strips, Rows{got, n}) {
			continue
		}
		taken++
		for j := 0; j < n; j += PanelWidth {
			PanelProduct(Replace, m, PanelWidth, k, Rows{a, k}, Rows{b[j:], n}, Rows{want[j:], n})
		}
		if i := firstDifference(got, want); i >= 0 {
			t.Fatalf("%d×%d×%d: element %d is %x, want %x", m, n, k, i, got[i], want[i])
		}
	}
	if (taken > 50) != (ISA() == "avx512") {
		t.Errorf("%s took the shortcut %d times", ISA(), taken)
	}
}
