package model

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
)

// The test differentiates the training loss, because inference does not use batch statistics. test/reference also
// compares the running averages.
func TestBatchNormGradientAgainstFiniteDifferences(t *testing.T) {
	for _, spec := range []Spec{
		{Layers: []Layer{{Type: "dense", Units: 5, Activation: "tanh"}, {Type: "batch_norm"}, {Type: "dense", Units: 4, Activation: "sigmoid"}}},
		{Image: []int{3, 4}, Layers: []Layer{{Type: "conv2d", Units: 2, Size: 2, Activation: "tanh"}, {Type: "batch_norm"}}},
	} {
		rng := rand.New(rand.NewPCG(1, 2))
		m := mustNew(t, spec, 12, 3)
		params, b := randomParams(m, rng), randomBatch(rng, m, 8)
		ws, grad, scratch := NewWorkspace(), make([]float32, len(params)), make([]float32, len(params))
		m.Gradient(ws, params, b, grad)
		for i := range params[:len(params)-m.NumAverages()] {
			slope := func(h float32) float64 {
				original := params[i]
				params[i] = original + h
				lossPlus := m.Gradient(ws, params, b, scratch)
				params[i] = original - h
				lossMinus := m.Gradient(ws, params, b, scratch)
				params[i] = original
				return (lossPlus - lossMinus) / float64(2*h)
			}
			if want := (4*slope(1.0/64) - slope(1.0/32)) / 3; math.Abs(float64(grad[i])-want) > 2e-3*(1+math.Abs(want)) {
				t.Errorf("%v: gradient[%d] = %v, want %v", spec, i, grad[i], want)
			}
		}
	}
}

// Running averages that equal the batch statistics reproduce the training loss.
func TestRunningAveragesReplaceBatchStatistics(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	m := mustNew(t, Spec{Layers: []Layer{{Type: "batch_norm"}, {Type: "dense", Units: 5}, {Type: "batch_norm"}}}, 4, 3)
	params, b := randomParams(m, rng), randomBatch(rng, m, 16)
	ws, grad := NewWorkspace(), make([]float32, len(params))
	numTrainable := len(params) - m.NumAverages()
	for _, tensor := range m.Tensors() {
		if strings.HasPrefix(tensor.Name, "running/") != (tensor.Offset >= numTrainable) {
			t.Errorf("%s starts at offset %d, but the averages start at %d", tensor.Name, tensor.Offset, numTrainable)
		}
	}
	want := m.Gradient(ws, params, b, grad)
	for i := numTrainable; i < len(params); i++ {
		params[i] -= grad[i] / float32(b.Rows)
	}
	for _, tensor := range m.Tensors() {
		if strings.HasSuffix(tensor.Name, "variance") { // Undo Bessel's correction.
			variance := params[tensor.Offset:][:tensor.Shape[0]]
			for i := range variance {
				variance[i] *= float32(b.Rows-1) / float32(b.Rows)
			}
		}
	}
	if got, _, _ := m.Score(ws, params, b); math.Abs(got-want) > 1e-4*want {
		t.Errorf("got loss %v with running averages, want %v as with batch statistics", got, want)
	}
}
