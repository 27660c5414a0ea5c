package program_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/test/python"
)

// trainedModule is a class of testdata/hidden.py after a few training steps, with the process that has trained it.
type trainedModule struct {
	program *program.Program
	bundle  *model.Bundle
	model   *model.Model
}

// hiddenConfig returns the configuration of a class of testdata/hidden.py, and lets a Runner find that file.
func hiddenConfig(t *testing.T, interpreter, class, way string) program.Config {
	t.Helper()
	dir, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	parent := openParent(t, interpreter)
	t.Setenv("WEIR_PYTHON", interpreter)
	t.Setenv("WEIR_PARENT", parent)
	t.Setenv("PYTHONPATH", dir)
	cfg := program.Config{Program: model.Program{Class: "hidden:" + class, Seed: new(uint64(7))}, Schema: schema(4, 3), Output: io.Discard}
	cfg.Schema.Edition, cfg.Sample = edition.Newest, sampleOf(cfg.Schema)
	if way != "" {
		cfg.Program.Arguments = json.RawMessage(fmt.Sprintf(`{"way": %q}`, way))
	}
	if class == "Staged" {
		cfg.PipelineShards = 1
	}
	return cfg
}

func describeModule(t *testing.T, cfg program.Config, findings json.RawMessage) (*program.Program, *program.Description, error) {
	t.Helper()
	p, err := program.Start(t.Context(), cfg)
	must(t, err)
	t.Cleanup(func() { must(t, p.Close()) })
	if findings != nil {
		d, err := p.Join(t.Context(), findings)
		return p, d, err
	}
	d, err := p.Describe(t.Context())
	return p, d, err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func trainModule(t *testing.T, cfg program.Config) trainedModule {
	t.Helper()
	p, d, err := describeModule(t, cfg, nil)
	must(t, err)
	cfg.Program.Layout = &d.Layout
	b := &model.Bundle{Spec: model.Spec{Program: &cfg.Program}, Schema: cfg.Schema, Parameters: slices.Clone(d.Start)}
	for stage := range d.Layout.Stages {
		values, err := p.StageStart(stage)
		must(t, err)
		b.Parameters = append(b.Parameters, values...)
	}
	b.Graph, _, err = p.Graph(t.Context(), d)
	must(t, err)
	for step := range uint64(3) {
		records, gradient := batch(8, cfg.Schema, step), make([]float32, len(b.Parameters))
		if cfg.PipelineShards > 0 {
			_, gradient, _ = pipelineGradient(t, p, cfg, 1, b.Parameters, records)
		} else {
			_, err = p.Gradient(b.Parameters, records, gradient)
			must(t, err)
		}
		for i, g := range gradient {
			b.Parameters[i] -= min(max(g, -1), 1) / 100
		}
	}
	m, err := model.New(b.Spec, b.Schema)
	must(t, err)
	return trainedModule{p, b, m}
}

func (m trainedModule) record(t *testing.T) (records []byte, note string) {
	t.Helper()
	v, note, err := m.program.Record(m.model, m.bundle.Spec.Layout.Hidden, m.bundle.Parameters, nil)
	must(t, err)
	resetNote, err := m.program.RecordResets(v, m.bundle.Parameters)
	must(t, err)
	records, err = json.Marshal(v)
	must(t, err)
	return records, note + resetNote
}

// load gives the bundle its graph, or else a new process.
func (m trainedModule) load(t *testing.T) {
	t.Helper()
	if m.bundle.Graph != nil {
		network, err := onnx.OpenNetwork(m.bundle.Graph, m.model, m.bundle.Parameters)
		must(t, err)
		m.bundle.Network = network
		return
	}
	runner, err := program.NewRunner(t.Context(), m.bundle, io.Discard)
	must(t, err)
	t.Cleanup(func() { must(t, runner.Close()) })
	m.bundle.Network = runner
}

// A loaded module computes the trained function, or is refused with the cause. Plain has a graph if it can be exported.
func TestPythonHiddenStateIsReproducedOrRefused(t *testing.T) {
	interpreter := python.With(t, "torch", "numpy")
	const all, inPython = "Plain Prepared Staged", "Prepared Staged"
	for i, test := range []struct{ way, classes, refusal, note string }{
		{way: "attribute", classes: all},
		{way: "unsaved", classes: "Plain Prepared"},
		{way: "object", classes: inPython},
		{way: "numpy", classes: all},
		{way: "random", classes: inPython},
		{way: "unregistered", classes: "Prepared"},
		{way: "global", classes: all},
		{way: "class", classes: inPython},
		{way: "first_call", classes: all},
		{way: "statistics", classes: all},
		{way: "unseeded", classes: "Plain"}, // The graph has the matrix.
		{way: "unseeded", classes: inPython, refusal: "mix.matrix, which has other values in each process"},
		{way: "unseeded_global", classes: inPython, refusal: "cause is UNSEEDED"},
		{way: "closure", classes: "Prepared", refusal: "outside its state_dict"},
		{way: "first_batch", classes: inPython, refusal: "mix.matrix, which calls of the module change"},
		{way: "counter", classes: all, note: "depend on mix.calls", refusal: "mix.calls, which calls of the module change"},
		{way: "reassigned", classes: all, note: "depend on mix.unsaved", refusal: "mix.unsaved, which calls of the module change"},
		{way: "global_average", classes: all, note: "depend on LATER", refusal: "LATER, which calls of the module change"},
		{way: "range", classes: all, note: "depend on mix.matrix", refusal: "mix.matrix, which calls of the module change"},
		{way: "wide_range", classes: "Prepared", note: "depend on mix.holder"}, // No record shows a difference.
		{way: "logs", classes: "Plain Staged"},
		{way: "caches", classes: inPython},
		{way: "reset_mean", classes: "Plain", note: "changes the buffer mix.unsaved"},
		{way: "reset_counter", classes: "Prepared", note: "changes the buffer mix.unsaved"},
		{way: "reset_cache", classes: "Prepared"},
		{way: "unseeded_list", classes: "Prepared", refusal: "mix.numbers[0] or"},
		{way: "samples", classes: all, note: "it samples in evaluation mode"},
		{way: "batch", classes: all, note: "depends on the other records in the batch"},
		{way: "every_call", classes: "Plain Staged", note: "its calls change mix.calls"},
	} {
		classes := strings.Fields(test.classes)
		for _, class := range soak.Size([]string{classes[i%len(classes)]}, classes) {
			t.Run(class+"/"+test.way, func(t *testing.T) {
				m := trainModule(t, hiddenConfig(t, interpreter, class, test.way))
				records, note := m.record(t)
				if !strings.Contains(note, test.note) || (note == "") != (test.note == "") {
					t.Errorf("got the note %q, want %q", note, test.note)
				}
				if err := program.CheckResets(records); (err != nil) != strings.Contains(test.note, "changes the buffer") {
					t.Errorf("the check of an export returned %v", err)
				}
				m.load(t)
				if runner, ok := m.bundle.Network.(*program.Runner); ok && test.note == "" {
					isUnseeded := strings.HasPrefix(test.way, "unseeded")
					if err := runner.CheckConstants(); errors.As(err, new(*program.VerificationError)) != isUnseeded {
						t.Errorf("as a checkpoint, which has no records: got %v", err)
					}
				}
				loadNote, err := program.Verify(records, m.bundle, m.model, nil)
				if test.refusal != "" {
					if !errors.As(err, new(*program.VerificationError)) || !strings.Contains(err.Error(), test.refusal) {
						t.Fatalf("got %v, want a refusal with %q", err, test.refusal)
					}
					return
				}
				if err != nil || (loadNote != "" && loadNote != note) {
					t.Fatalf("got the note %q and the error %v", loadNote, err)
				}
				if note != "" {
					return
				}
				in, got, want := batch(5, m.bundle.Schema, 9).Arrays, make([]float32, 15), make([]float32, 15)
				must(t, errors.Join(m.bundle.Network.Outputs(in, got), m.program.Outputs(m.bundle.Parameters, in, want)))
				if maxDiff(got, want) > 1e-5 {
					t.Errorf("the loaded model returns %v, and the trained one %v", got, want)
				}
			})
		}
	}
}

// No process of such a pipeline has the state of all stages, so its records could not reveal it.
func TestPythonShardedPipelineRefusesHiddenState(t *testing.T) {
	interpreter := python.With(t, "torch", "numpy")
	for way, want := range map[string]string{
		"counter": "keeps state between calls, probably in mix.calls", "range": "probably in mix.matrix", "first_call": "draws mix.matrix",
		"attribute": "", "logs": "", "caches": "",
	} {
		cfg := hiddenConfig(t, interpreter, "Staged", way)
		cfg.PipelineShards = 2
		_, d, err := describeModule(t, cfg, nil)
		if err == nil {
			if notes := fmt.Sprint(d.Notes); strings.Contains(notes, "may differ") {
				t.Errorf("%s: got the notes %s", way, notes)
			}
			_, _, err = describeModule(t, cfg, d.Findings)
		}
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", way, err, want)
		}
	}
}

func TestPythonVerificationRecords(t *testing.T) {
	interpreter := python.With(t, "torch", "numpy")
	t.Run("tolerance follows precision", func(t *testing.T) {
		for class, isRefused := range map[string]bool{"Half": false, "Cached": true} {
			m := trainModule(t, hiddenConfig(t, interpreter, class, ""))
			records, _ := m.record(t)
			m.bundle.Parameters[0] += 0.02 // a bias
			m.load(t)
			if _, err := program.Verify(records, m.bundle, m.model, nil); (err != nil) != isRefused {
				t.Errorf("%s: got %v", class, err)
			}
		}
	})
	m := trainModule(t, hiddenConfig(t, interpreter, "Cached", ""))
	validated := make([]float32, len(m.bundle.Parameters)) // It is not the best version.
	must(t, m.program.Outputs(validated, batch(1, m.bundle.Schema, 1).Arrays, make([]float32, 3)))
	records, _ := m.record(t)
	m.load(t)
	for name, test := range map[string]struct {
		content []byte
		want    string
	}{
		"cache of another version": {records, " <nil>"},
		"none":                     {nil, " <nil>"},
		"later format":             {[]byte(`{"format": 2, "records": 1}`), "later release <nil>"},
		"truncated":                {records[:len(records)/2], "damaged"},
		"other sizes":              {[]byte(`{"format": 1, "records": [{"outputs": "AAAA"}]}`), "damaged"},
	} {
		note, err := program.Verify(test.content, m.bundle, m.model, nil)
		if got := fmt.Sprint(note, " ", err); !strings.Contains(got, test.want) {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
