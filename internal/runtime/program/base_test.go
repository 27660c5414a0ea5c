package program_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/runtime/program"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/model/safetensors"
	"github.com/weir-ml/weir/test/python"
)

func frozenConfig(class string) program.Config {
	return program.Config{Program: model.Program{Class: "frozen:" + class}, Schema: schema(7, 3), Seed: 3, SeparateBase: true}
}

// startWithBase starts a class from testdata with the given frozen tensors.
func startWithBase(t *testing.T, cfg program.Config, base model.Base, content []byte) (*program.Program, error) {
	t.Helper()
	cfg.Python, cfg.Dir, cfg.Sample, cfg.Output = python.With(t, "torch"), "testdata", sampleOf(cfg.Schema), t.Output()
	cfg.Parent = openParent(t, cfg.Python)
	p, err := program.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() }) // The test reports any earlier failure.
	if err := p.LoadBase(base, bytes.NewReader(content)); err != nil {
		return nil, err
	}
	_, err = p.Describe(t.Context())
	return p, err
}

func mustGradient(t *testing.T, p *program.Program, parameters []float32, b program.Batch) []float32 {
	t.Helper()
	gradient := make([]float32, len(parameters))
	if _, err := p.Gradient(parameters, b, gradient); err != nil {
		t.Fatal(err)
	}
	return gradient
}

// Every process that loads a base computes the same gradient, on any call, whatever its constructor created.
func TestPythonBaseDeterminesTheFrozenTensors(t *testing.T) {
	for class, numTensors := range map[string]int{"Unseeded": 6, "Mixed": 11, "Writes": 6} {
		t.Run(class, func(t *testing.T) {
			cfg := frozenConfig(class)
			b := batch(9, cfg.Schema, 5)
			first, d := start(t, cfg)
			tensors, _, err := safetensors.Decode(first.Base())
			if err != nil || len(tensors) != numTensors || len(d.Start) != 5*3+3 {
				t.Fatalf("the base has %d tensors and the vector %d values: %v", len(tensors), len(d.Start), err)
			}
			want := mustGradient(t, first, d.Start, b)
			if other, _ := start(t, cfg); slices.Equal(mustGradient(t, other, d.Start, b), want) {
				t.Fatal("the constructor is reproducible, so this test shows nothing")
			}
			for _, cfg.Device = range []string{"", "cpu"} {
				p, err := startWithBase(t, cfg, d.Layout.Base, first.Base())
				if err != nil {
					t.Fatal(err)
				}
				for call := range 4 {
					if !slices.Equal(mustGradient(t, p, d.Start, b), want) {
						t.Errorf("device %q: gradient %d differs from that of the first process", cfg.Device, call)
					}
				}
			}
		})
	}
}

func TestPythonBaseIsNotPartOfTheGraph(t *testing.T) {
	cfg := frozenConfig("Unseeded")
	p, d := start(t, cfg)
	graph, reason, err := p.Graph(t.Context(), d)
	if reason != "" || err != nil {
		t.Fatalf("no graph: %s %v", reason, err)
	}
	cfg.Program.Layout = &d.Layout
	b := &model.Bundle{Spec: model.Spec{Program: &cfg.Program}, Schema: cfg.Schema, Parameters: d.Start, Graph: graph, Frozen: p.Base()}
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := onnx.OpenNetwork(graph, m, d.Start); err == nil {
		t.Error("the graph opens without the base")
	}
	if _, err := onnx.Write(b, m); err != nil {
		t.Errorf("the complete ONNX model: %v", err)
	}
}

func TestPythonBaseMustMatchTheModule(t *testing.T) {
	cfg := frozenConfig("Unseeded")
	p, d := start(t, cfg)
	damaged := slices.Clone(p.Base())
	damaged[len(damaged)-1]++
	if _, err := startWithBase(t, cfg, d.Layout.Base, damaged); err == nil || !strings.Contains(err.Error(), "digest mismatch") {
		t.Errorf("damaged content: %v", err)
	}
	cfg.Program.Arguments = json.RawMessage(`{"width": 6}`)
	_, err := startWithBase(t, cfg, d.Layout.Base, p.Base())
	if !errors.As(err, new(*program.Fault)) || !strings.Contains(err.Error(), "body.0.bias changed from torch.float32 [5] to torch.float32 [6]") {
		t.Errorf("another width: %v", err)
	}
}
