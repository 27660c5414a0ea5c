package kernel

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRows(t *testing.T) {
	m := []float32{1, 2, 3, 4, 5, 6}
	AddRow(m, 2, 3, []float32{10, 20, 30})
	if want := []float32{11, 22, 33, 14, 25, 36}; !slices.Equal(m, want) {
		t.Errorf("AddRow = %v, want %v", m, want)
	}
	total := []float32{100, 200, 300}
	SumRows(total, m, 2, 3)
	if want := []float32{125, 247, 369}; !slices.Equal(total, want) {
		t.Errorf("SumRows = %v, want %v", total, want)
	}
}

// TestSoftmaxCrossEntropy checks the loss against its definition and the gradient against finite differences.
func TestSoftmaxCrossEntropy(t *testing.T) {
	const rows, cols = softmaxRows + 5, 11
	logits := fill(rand.New(rand.NewPCG(7, 8)), rows*cols, normalFloat)
	logits[3] = 500 // overflows unless the maximum is subtracted
	labels := make([]int32, rows)
	for r := range labels {
		labels[r] = int32(r * 7 % cols)
	}
	referenceLoss := func(logits []float64) (loss float64) {
		for r, label := range labels {
			row := logits[r*cols : (r+1)*cols]
			largest, total := slices.Max(row), 0.0
			for _, x := range row {
				total += math.Exp(x - largest)
			}
			loss += math.Log(total) + largest - row[label]
		}
		return loss
	}
	exact := make([]float64, len(logits))
	for i, x := range logits {
		exact[i] = float64(x)
	}
	grad := make([]float32, len(logits))
	loss := SoftmaxCrossEntropy(logits, rows, cols, labels, grad)
	if want := referenceLoss(exact); math.Abs(loss-want) > 1e-6*want {
		t.Errorf("loss %v, want %v", loss, want)
	}
	for i := range exact {
		const h = 1e-4
		x := exact[i]
		exact[i] = x + h
		lossPlus := referenceLoss(exact)
		exact[i] = x - h
		lossMinus := referenceLoss(exact)
		exact[i] = x
		if want := (lossPlus - lossMinus) / (2 * h); math.Abs(float64(grad[i])-want) > 1e-6 {
			t.Errorf("gradient %d is %v, want %v", i, grad[i], want)
		}
	}

	inPlace := slices.Clone(logits)
	if got := SoftmaxCrossEntropy(inPlace, rows, cols, labels, inPlace); got != loss || !slices.Equal(inPlace, grad) {
		t.Error("the result changes when grad aliases logits")
	}
}

func TestSumAndDot(t *testing.T) {
	rng := rand.New(rand.NewPCG(9, 10))
	for _, n := range []int{0, 1, 31, 32, 33, 1000} {
		x, y := fill(rng, n, normalFloat), fill(rng, n, normalFloat)
		var sum, dot, size float64
		for i := range x {
			sum += float64(x[i])
			dot += float64(x[i]) * float64(y[i])
			size += math.Abs(float64(x[i])) + math.Abs(float64(x[i]*y[i]))
		}
		tolerance := 1e-7 * size // about one rounding per term: lanes are short, and errors cancel
		if got := Sum(x); math.Abs(float64(got)-sum) > tolerance {
			t.Errorf("n=%d: Sum %v, want %v", n, got, sum)
		}
		if got := Dot(x, y); math.Abs(float64(got)-dot) > tolerance {
			t.Errorf("n=%d: Dot %v, want %v", n, got, dot)
		}
	}
}
