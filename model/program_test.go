package model

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// programSpec returns the spec of a small program with one tensor of running averages.
func programSpec() Spec {
	return Spec{Program: &Program{Class: "net:Net", Layout: &Layout{
		Tensors: []TensorShape{{"a.bias", []int{3}}, {"a.weight", []int{3, 2}}, {"scale", nil}, {"a.mean", []int{3}}}, Averages: 3,
	}}}
}

func TestProgramLayoutDefinesTensors(t *testing.T) {
	m, err := New(programSpec(), schemaOf(2, 3))
	if err != nil {
		t.Fatal(err)
	}
	if m.NumParameters() != 13 || m.NumAverages() != 3 || m.Tensors()[2].Offset != 9 {
		t.Errorf("%d parameters, %d averages, tensors %v", m.NumParameters(), m.NumAverages(), m.Tensors())
	}
	start := make([]float32, 13)
	for i := range start {
		start[i] = float32(i)
	}
	part := make([]float32, 6)
	m.BeginWith(start).Initialize(part, 4, 1)
	if !slices.Equal(part, start[4:10]) {
		t.Errorf("got initial values %v at offsets 4 to 9", part)
	}
}

func TestInvalidLayoutIsRejected(t *testing.T) {
	for name, mutate := range map[string]func(*Spec){
		"sorted by name":           func(s *Spec) { s.Program.Layout.Tensors[0].Name = "b" },
		"is empty":                 func(s *Spec) { s.Program.Layout.Tensors[0].Shape = []int{0} },
		"contains both parameters": func(s *Spec) { s.Program.Layout.Averages = 2 },
		"more than 2147483647":     func(s *Spec) { s.Program.Layout.Tensors[0].Shape = []int{1 << 20, 1 << 20, 1 << 40} },
		"'layers' applies only to": func(s *Spec) { s.Layers = []Layer{{Type: typeDense, Units: 1}} },
		"mutually exclusive":       func(s *Spec) { s.Program.Command = []string{"./net"} },
	} {
		spec := programSpec()
		mutate(&spec)
		if _, err := New(spec, schemaOf(2, 3)); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
	spec := programSpec()
	spec.Program.Layout = nil
	if _, err := New(spec, schemaOf(2, 3)); !errors.Is(err, ErrNoLayout) {
		t.Errorf("without a layout: %v", err)
	}
}
