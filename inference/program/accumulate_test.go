package program_test

import (
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
)

func TestPythonAccumulationEqualsOneBatch(t *testing.T) {
	p, b := startEarly(t, "early:Tied", "{}", ""), batch(5, schema(7, 3), 1)
	want := make([]float32, len(p.gradient))
	wantLoss, err := p.Gradient(p.Start, b, want)
	if err != nil {
		t.Fatal(err)
	}
	b.MicroBatch = 2
	loss, err := p.Gradient(p.Start, b, p.gradient)
	isClose := func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-5 }
	if err != nil || !isClose(float32(loss), float32(wantLoss)) || !slices.EqualFunc(p.gradient, want, isClose) {
		t.Errorf("loss %v, error %v; want the loss %v and the gradient of one batch", loss, err, wantLoss)
	}
}

// A partition that is pushed during the backward pass must carry the totals of all micro-batches.
func TestPythonEarlyGradientsReportAllTokens(t *testing.T) {
	s := schema(7, 3)
	b := batch(5, s, 1)
	b.Labels, b.Targets = nil, make([]float32, b.Rows)
	sample := model.Batch{Rows: b.Rows, Features: b.Features, Targets: b.Targets}
	s.Label, s.Classes, s.Positives, s.Unlabeled, s.Target = "", nil, true, true, &model.Feature{Scale: 1}
	p := startShared(t, program.Config{Program: model.Program{Class: "early:OwnLoss"}, Schema: s, Sample: sample})
	count, want := 0, make([]float32, len(p.gradient))
	b.MicroBatch, b.Count = 2, &count
	wantLoss, err := p.Gradient(p.Start, b, want)
	if err != nil || count != 15 {
		t.Fatalf("%d tokens, error %v", count, err)
	}
	reports := 0
	b.OnFinal = func(_ int, loss float64) {
		reports++
		if loss != wantLoss || count != 15 {
			t.Errorf("an interim response has the loss %v of %d tokens, want %v of 15", loss, count, wantLoss)
		}
	}
	for range 2 { // The first step only observes.
		count = 0
		if _, err := p.Gradient(p.Start, b, p.gradient); err != nil || !slices.Equal(p.gradient, want) {
			t.Fatalf("the gradient differs, error %v", err)
		}
	}
	if reports == 0 {
		t.Error("no gradient was reported early")
	}

	// Equal records have equal losses only if their micro-batches have the same dropout mask.
	b.OnFinal, b.MicroBatch = nil, 1
	var losses []float64
	for _, rows := range []int{1, 8} {
		b.Rows, b.Features, b.Targets = rows, slices.Repeat(b.Features[:7], rows), make([]float32, rows)
		loss, err := p.Gradient(p.Start, b, want)
		if err != nil {
			t.Fatal(err)
		}
		losses = append(losses, loss/float64(rows))
	}
	if math.Abs(losses[0]-losses[1]) < 1e-6 {
		t.Errorf("the mean losses are %v, so the micro-batches share their random numbers", losses)
	}
}
