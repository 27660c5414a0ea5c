package program_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// rawConfig configures a class of testdata/prepared.py, and returns a batch of three records for it.
func rawConfig(class, arguments string) (program.Config, program.Batch) {
	s := schema(1, 2)
	s.Edition, s.Raw = edition.Newest, []model.RawColumn{{Name: "note", Kind: model.KindRawText}, {Name: "file", Kind: model.KindFile}}
	b := batch(3, s, 1)
	b.Raw = []string{"größe", "\x02\xff", "", "\x01", "ab", "\x00"}
	return program.Config{
		Program: model.Program{Class: "prepared:" + class, Arguments: json.RawMessage(arguments)}, Schema: s, Output: io.Discard,
		Sample: model.Batch{Rows: 3, Features: b.Features, Labels: b.Labels, Raw: slices.Clone(b.Raw)},
	}, b
}

func TestPythonModulePreparesRecordsAndFinishesOutputs(t *testing.T) {
	cfg, b := rawConfig("Counts", "")
	p, d := start(t, cfg)
	if !d.Layout.Prepares() || !d.Layout.Repeatable || len(d.Notes) > 0 {
		t.Fatalf("layout %+v, notes %q", d.Layout, d.Notes)
	}
	if graph, reason, err := p.Graph(t.Context(), d); graph != nil || reason == "" || err != nil {
		t.Errorf("a graph of %d bytes, reason %q, error %v", len(graph), reason, err)
	}
	parameters, out := []float32{0, 0, 1, 10, 0, 0, 0, 1}, make([]float32, 6) // the bias, then the weight
	want := []float32{50, 2 * b.Features[0], 20, 2 * b.Features[1], 4, 2 * b.Features[2]}
	if err := p.Outputs(parameters, b.Arrays, out); err != nil || !slices.Equal(out, want) {
		t.Errorf("outputs %v, %v; want %v", out, err, want)
	}

	lossOf := func(stream uint64) float64 {
		b.Draws.Stream = stream
		loss, err := p.Gradient(parameters, b, make([]float32, len(parameters)))
		if err != nil || math.IsNaN(loss) {
			t.Fatal(loss, err)
		}
		return loss
	}
	if first, other, again := lossOf(1), lossOf(2), lossOf(1); first != again || first == other {
		t.Errorf("losses %v, %v and %v: augmentation must depend on the seed alone", first, other, again)
	}

	for index, value := range map[int]string{3: "", 4: "\xff"} { // an empty file, and invalid UTF-8
		bad := b
		bad.Raw = slices.Clone(b.Raw)
		bad.Raw[index] = value
		_, inTraining := p.Gradient(parameters, bad, make([]float32, len(parameters)))
		for _, err := range []error{inTraining, p.Outputs(parameters, bad.Arrays, out)} {
			if rejected, ok := errors.AsType[*model.RecordError](err); !ok || rejected.Record != index/2 || !errors.As(err, new(*program.Fault)) {
				t.Errorf("value %q: got %#v, want an error for record %d", value, err, index/2)
			}
		}
	}
}

func TestPythonUnseededAugmentationIsReported(t *testing.T) {
	cfg, _ := rawConfig("Counts", `{"noise": "unseeded"}`)
	if _, d := start(t, cfg); d.Layout.Repeatable || !strings.Contains(strings.Join(d.Notes, ""), "prepare returns different tensors") {
		t.Errorf("repeatable: %v, notes %q", d.Layout.Repeatable, d.Notes)
	}
}

func TestPythonUnrelatedMethodsAreNotCalled(t *testing.T) {
	s := schema(2, 2)
	s.Edition = edition.Newest
	for _, class := range []string{"prepared:Unrelated", "prepared:SelfFinishing"} {
		if _, d := start(t, program.Config{Program: model.Program{Class: class}, Schema: s}); d.Layout.Processing != nil {
			t.Errorf("%s: got %+v", class, d.Layout.Processing)
		}
	}
}

func TestPythonChangedTokenizerIsNoticed(t *testing.T) {
	hub := t.TempDir()
	revision := func(commit, content string) (arguments string) {
		path := filepath.Join(hub, "models--org--name", "snapshots", commit, "vocab.txt")
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf(`{"tokenizer": %q}`, path)
	}
	layoutOf := func(arguments string) *model.Layout {
		cfg, _ := rawConfig("Counts", arguments)
		_, d := start(t, cfg)
		return &d.Layout
	}
	trained := layoutOf(revision("a", "one"))
	if err := program.CheckProcessing("net", trained, layoutOf(revision("b", "one"))); err != nil {
		t.Errorf("a revision with the same files: %v", err)
	}
	if err := program.CheckProcessing("net", trained, layoutOf(revision("c", "two"))); err == nil || !strings.Contains(err.Error(), "org/name/vocab.txt has changed") {
		t.Errorf("a revision with another vocabulary: %v", err)
	}

	cfg, _ := rawConfig("Late", revision("a", "one"))
	cfg.Python, cfg.Dir = python.With(t, "torch"), "testdata"
	cfg.Parent = openParent(t, cfg.Python)
	p, err := program.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if _, err := p.Describe(t.Context()); err == nil || !strings.Contains(err.Error(), "load it in the constructor") {
		t.Errorf("a tokenizer that prepare loads: %v", err)
	}
}

func TestDigestCoversProcessing(t *testing.T) {
	seen := make(map[string]bool)
	for _, c := range []struct{ arguments, code, tokenizer string }{{"1", "a", "x"}, {"2", "a", "x"}, {"1", "b", "x"}, {"1", "a", "y"}} {
		cfg, _ := rawConfig("Counts", `{"size": `+c.arguments+`}`)
		processing := &model.Processing{Prepares: true, Files: map[string]string{"vocab.txt": c.tokenizer}}
		cfg.Program.Layout = &model.Layout{Tensors: []model.TensorShape{{Name: "w"}}, Processing: processing}
		if err := processing.Seal(cfg.Program, c.code); err != nil {
			t.Fatal(err)
		}
		m, err := model.New(model.Spec{Program: &cfg.Program}, cfg.Schema)
		if err != nil {
			t.Fatal(err)
		}
		digest := m.Digest([]float32{1})
		if seen[digest] {
			t.Errorf("%+v does not change the digest", c)
		}
		seen[digest] = true
	}
}

func TestPythonLineEndingsOfRawTextAreUniform(t *testing.T) {
	cfg, b := rawConfig("Counts", "")
	p, _ := start(t, cfg)
	b.Raw[0], b.Raw[2], b.Raw[4] = "a\r\nb", "a\r\r\nb", "a\r\rb"
	out := make([]float32, 6)
	if err := p.Outputs([]float32{0, 0, 0.5, 0, 0, 0, 0, 0}, b.Arrays, out); err != nil || !slices.Equal(out, []float32{3, 0, 3, 0, 4, 0}) {
		t.Errorf("got the lengths %v, %v", out, err)
	}
}

func TestPythonForgottenTextColumnIsExplained(t *testing.T) {
	cfg, _ := rawConfig("Counts", "")
	cfg.Schema.Raw, cfg.Sample.Raw = nil, nil
	cfg.Python, cfg.Dir = python.With(t, "torch"), "testdata"
	cfg.Parent = openParent(t, cfg.Python)
	p, err := program.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if _, err := p.Describe(t.Context()); err == nil || !strings.Contains(err.Error(), "records['note'], but the records have only ['features']; if it is a text") {
		t.Errorf("got %v", err)
	}
}
