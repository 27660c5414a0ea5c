package program_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/host/nodefile"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/model/safetensors"
	"github.com/weir-ml/weir/test/python"
)

func frozenConfig(class string) program.Config {
	cfg := program.Config{Program: model.Program{Class: "frozen:" + class}, Schema: schema(7, 3), Seed: 3, SeparateBase: true}
	cfg.Schema.Edition = encoding.QuantizedBase
	return cfg
}

// createBase makes a program's frozen tensors its base, as a worker does.
func createBase(t *testing.T, p *program.Program) {
	t.Helper()
	if _, _, err := p.Build(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	file, err := nodefile.Dir(t.TempDir()).Create(t.Context(), func(w io.Writer) error { return p.WriteBase(t.Context(), w) })
	if err == nil && file.Bytes > 0 {
		err = p.MapBase(model.Base{Digest: file.Digest, Bytes: file.Bytes}, file.Path)
	}
	if err != nil {
		t.Fatal(err)
	}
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
	for class, numTensors := range map[string]int{"Unseeded": 6, "Mixed": 11, "Writes": 6, "Quantized": 11} {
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

// The digest is that of the file that earlier releases write, and is part of a model's digest.
func TestPythonBaseKeepsItsDigest(t *testing.T) {
	const want = "aee723423e2deff31a76633e8e6cccf1485ec0faec6f78fc2e113deb522a7c24"
	if _, d := start(t, frozenConfig("Constant")); d.Layout.Base.Digest != want || d.UnsharedBytes != 6*4 {
		t.Errorf("got %+v with %d unshared bytes, want %s with those of the transposed tensor", d.Layout.Base, d.UnsharedBytes, want)
	}
}

func TestPythonBaseRecordsItsQuantization(t *testing.T) {
	cfg := frozenConfig("Subclassed")
	p, d := start(t, cfg)
	cfg.Program.Arguments = json.RawMessage(`{"quant_type": "fp4"}`)
	if _, err := startWithBase(t, cfg, d.Layout.Base, p.Base()); err == nil || !strings.Contains(err.Error(), "from Packed nf4 to Packed fp4") {
		t.Errorf("another format: %v", err)
	}
}

func TestPythonEarlierBasesOmitSubclasses(t *testing.T) {
	cfg := frozenConfig("Subclassed")
	cfg.Schema.Edition = encoding.QuantizedBase - 1
	p, d := start(t, cfg)
	if d.Layout.Averages != 5 {
		t.Errorf("the vector has %d running averages, want the 5 values of the subclass", d.Layout.Averages)
	}
	if _, err := startWithBase(t, frozenConfig("Subclassed"), d.Layout.Base, p.Base()); err != nil {
		t.Errorf("in a later edition: %v", err)
	}
}

func TestProcessesShareTheReservationOfTheBase(t *testing.T) {
	const frozen = 14e9 // 7 billion 16-bit weights
	load := program.Load{Size: program.Size{Trained: 32 << 20, Frozen: frozen}, Replicas: 8, Processes: 8, IsGraphless: true}
	reserved := program.TrainingBytes(load)
	if reserved < 2*frozen || reserved > 3.1*frozen {
		t.Errorf("eight processes reserve %d bytes", reserved)
	}
	for memory, want := range map[int64]int{frozen: 1, reserved: 1, reserved + 4*frozen: 3, 0: 8} {
		if got := program.ConcurrentStarts(load, memory); got != want {
			t.Errorf("with %d bytes, %d processes start at a time, want %d", memory, got, want)
		}
	}
}
