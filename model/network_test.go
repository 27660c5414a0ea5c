package model

import (
	"errors"
	"reflect"
	"testing"
)

// fakeNetwork runs a model's layers with its own parameters.
type fakeNetwork struct {
	model  *Model
	params []float32
	err    error
}

func (n *fakeNetwork) Outputs(in Arrays, out []float32) error {
	copy(out, n.model.forward(NewWorkspace(), n.params, Batch{Rows: in.Rows, Features: in.Features}, false))
	return n.err
}

func TestNetworkReplacesLayers(t *testing.T) {
	schema := Schema{Features: make([]Feature, 2), Classes: []string{"a", "b", "c"}}
	m, err := New(Spec{Layers: []Layer{{Type: "dense", Units: 4}}}, schema)
	if err != nil {
		t.Fatal(err)
	}
	params, otherParams := make([]float32, m.NumParameters()), make([]float32, m.NumParameters())
	m.Initialize(params, 0, 1)
	m.Initialize(otherParams, 0, 2)
	b := Batch{Rows: 2, Features: []float32{1, -2, 0.5, 3}, Labels: []int32{0, 2}}

	metrics := func(params []float32, n Network) (map[string]float64, error) {
		e, ws := m.NewEvaluation(), NewWorkspace()
		ws.Use(n)
		outputs, err := m.Infer(ws, params, b)
		if err == nil {
			e.AddInferred(b, outputs)
		}
		return e.Metrics(), err
	}
	want, err := metrics(otherParams, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := metrics(params, &fakeNetwork{model: m, params: otherParams}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got metrics %v (%v) from the network, want %v as from the layers", got, err, want)
	}

	p, err := NewPredictor(&Bundle{Schema: schema, Parameters: params, Network: &fakeNetwork{model: m, params: otherParams}}, m)
	if err != nil {
		t.Fatal(err)
	}
	got, expected := make([]float32, 6), make([]float32, 6)
	if err := p.Predict(t.Context(), Records{Count: 2, Features: b.Features}, got, nil); err != nil {
		t.Fatal(err)
	}
	p.Bundle.Schema.Normalize(b.Features, b.Features)
	if err := m.Predict(NewWorkspace(), otherParams, b, expected); err != nil || !reflect.DeepEqual(got, expected) {
		t.Errorf("predicted %v, want %v (%v)", got, expected, err)
	}

	errNetwork := errors.New("broken")
	if _, err := metrics(params, &fakeNetwork{m, otherParams, errNetwork}); !errors.Is(err, errNetwork) {
		t.Errorf("evaluation with a failing network: got error %v", err)
	}
	p, _ = NewPredictor(&Bundle{Schema: schema, Network: &fakeNetwork{m, otherParams, errNetwork}}, m)
	if err := p.Predict(t.Context(), Records{Count: 1, Features: make([]float32, 2)}, got[:3], nil); !errors.Is(err, errNetwork) {
		t.Errorf("prediction with a failing network: got error %v", err)
	}
}
