package model

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// lossFixture returns a linear model with the given loss, and random outputs and labels for it. Numeric labels are
// positive integers, which suit every regression loss.
func lossFixture(t *testing.T, l *Loss, classes int) (m *Model, b Batch, outputs []float32) {
	t.Helper()
	schema := schemaOf(1, classes)
	if classes == 0 {
		schema.Target.Offset, schema.Target.Scale = 3, 0.5
	}
	m, err := New(Spec{Loss: l.Name}, schema)
	if err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	b.Rows = 12
	for r := range b.Rows {
		b.Features = append(b.Features, 2*random.Float32()-1)
		if classes == 0 {
			b.Targets = append(b.Targets, schema.Target.Normalize(float32(1+r%7)))
		} else {
			b.Labels = append(b.Labels, int32(r%classes))
		}
	}
	for range b.Rows * m.outputs {
		outputs = append(outputs, 2*random.Float32()-1)
	}
	return m, b, outputs
}

// forEachLoss runs test for every registered loss and every kind of label that it accepts. 0 classes means a number.
func forEachLoss(t *testing.T, test func(t *testing.T, l *Loss, classes int)) {
	for _, l := range losses {
		for _, classes := range map[labelKind][]int{anyClasses: {2, 3}, twoClasses: {2}, numericLabel: {0}}[l.label] {
			t.Run(l.Name, func(t *testing.T) { test(t, l, classes) })
		}
	}
}

func TestLossGradientMatchesFiniteDifferences(t *testing.T) {
	forEachLoss(t, func(t *testing.T, l *Loss, classes int) {
		m, b, outputs := lossFixture(t, l, classes)
		ws, grad, scratch := NewWorkspace(), make([]float32, len(outputs)), make([]float32, len(outputs))
		loss := m.evalLoss(l, ws, b, slices.Clone(outputs), grad)
		inPlace := slices.Clone(outputs)
		if got := m.evalLoss(l, ws, b, inPlace, inPlace); got != loss || !slices.Equal(inPlace, grad) {
			t.Errorf("with grad aliasing outputs: got loss %g and gradient %v, want %g and %v", got, inPlace, loss, grad)
		}
		const step, tolerance = 1.0 / 256, 5e-3 // Central differences of a float32 loss have about three digits.
		for i := range outputs {
			plus, minus := slices.Clone(outputs), slices.Clone(outputs)
			plus[i], minus[i] = plus[i]+step, minus[i]-step
			want := (m.evalLoss(l, ws, b, plus, scratch) - m.evalLoss(l, ws, b, minus, scratch)) / (2 * step)
			if !(math.Abs(float64(grad[i])-want) <= tolerance*max(1, math.Abs(want))) {
				t.Errorf("gradient of output %d: got %g, want %g", i, grad[i], want)
			}
		}
	})
}

func TestMetricsDescribePredictionsForEveryLoss(t *testing.T) {
	forEachLoss(t, func(t *testing.T, l *Loss, classes int) {
		m, b, outputs := lossFixture(t, l, classes)
		params, predictions := outputs[:m.NumParameters()], make([]float32, b.Rows*m.NumOutputs())
		e := m.NewEvaluation()
		if err := e.Add(params, b); err != nil {
			t.Fatal(err)
		}
		if err := m.Predict(NewWorkspace(), params, b, predictions); err != nil {
			t.Fatal(err)
		}
		got, ok := e.Metrics()[m.MainMetric()]
		if _, hasLogLoss := e.Metrics()[LogLoss]; !ok || hasLogLoss != (l.metrics == probabilityMetrics) {
			t.Fatalf("got metrics %v with main metric %s", e.Metrics(), m.MainMetric())
		}
		want := 0.0
		for r := range b.Rows {
			if classes == 0 {
				want += math.Pow(float64(predictions[r]-m.denormalize(b.Targets[r])), 2) / float64(b.Rows)
			} else {
				want -= math.Log(float64(predictions[r*classes+int(b.Labels[r])])) / float64(b.Rows)
			}
		}
		if classes == 0 {
			want = math.Sqrt(want)
		}
		if !l.RanksOnly() && !(math.Abs(got-want) <= 1e-5*want) {
			t.Errorf("%s: got %g, want %g", m.MainMetric(), got, want)
		}
	})
}

func TestLossRejectsUnsupportedLabelsAndPrograms(t *testing.T) {
	for _, l := range losses {
		for _, classes := range map[labelKind][]int{anyClasses: {0, 1}, twoClasses: {0, 3}, numericLabel: {2}}[l.label] {
			if _, err := New(Spec{Loss: l.Name}, schemaOf(1, classes)); err == nil || !strings.Contains(err.Error(), l.Name) {
				t.Errorf("%s with %d classes: got error %v, want one that names the loss", l.Name, classes, err)
			}
		}
		err := Spec{Loss: l.Name, Program: &Program{Class: "net:Net"}}.Validate()
		if isDefault := l == crossEntropy || l == squaredError; isDefault != (err == nil) {
			t.Errorf("%s with a program: got error %v, want only the default losses to be accepted", l.Name, err)
		}
	}
}
