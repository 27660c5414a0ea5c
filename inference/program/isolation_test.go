package program_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// describePipeline starts a pipeline, and returns what Describe returns.
func describePipeline(t *testing.T, cfg program.Config) (*program.Program, *program.Description, error) {
	t.Helper()
	cfg.Python, cfg.Output = python.With(t, "torch"), t.Output()
	cfg.Parent = openParent(t, cfg.Python)
	p, err := program.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() }) // Other tests cover its result.
	d, err := p.Describe(t.Context())
	return p, d, err
}

func sharingConfig(way string, shards int) program.Config {
	cfg := program.Config{Schema: schema(5, 3), PipelineShards: shards, Dir: "testdata"}
	cfg.Sample, cfg.Program = sampleOf(cfg.Schema), model.Program{Class: "sharing:Net", Arguments: fmt.Appendf(nil, `{"way": %q}`, way)}
	return cfg
}

func startOfStages(t *testing.T, p *program.Program, d *program.Description) (parameters []float32) {
	t.Helper()
	for stage := range d.Layout.Stages {
		values, err := p.StageStart(stage)
		if err != nil {
			t.Fatal(err)
		}
		parameters = append(parameters, values...)
	}
	return parameters
}

func TestPythonShardsRefuseStagesThatShareValues(t *testing.T) {
	const middle = "stage 1 (Part) reads a value that another stage has stored"
	for way, want := range map[string]string{
		"dict":           middle + " (probably self.shared)",
		"attribute":      middle + " (probably self.context.mask)",
		"global":         middle + " (probably sharing.LATEST)",
		"constant":       middle + " (probably sharing.SCALE)",
		"class":          middle + " (probably sharing.Board.value)",
		"in place":       middle + " (probably self.slot)",
		"library object": middle + ", but",
		"backwards":      "stage 0 (Part) reads a value that another stage has stored (probably self.shared)",
	} {
		if _, _, err := describePipeline(t, sharingConfig(way, 2)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", way, err, want)
		}
	}
}

// One shard has no such check, so equal gradients also show that it leaves no trace.
func TestPythonShardsAcceptStagesThatOnlyKeepValues(t *testing.T) {
	soak.Only(t)
	for _, way := range []string{"cache", "logging", "dropout", "batch norm", "own generator"} {
		var gradients [2][]float32
		for i := range gradients {
			cfg := sharingConfig(way, i+1)
			p, d, err := describePipeline(t, cfg)
			if err != nil {
				t.Fatalf("%s: %v", way, err)
			}
			cfg.Program.Layout = &d.Layout
			_, gradients[i], _ = pipelineGradient(t, p, cfg, i+1, startOfStages(t, p, d), batch(9, cfg.Schema, 1))
		}
		// The check cannot restore the generator in a closure.
		if way != "own generator" && !slices.Equal(gradients[0], gradients[1]) {
			t.Errorf("%s: the gradients differ by %g", way, maxDiff(gradients[0], gradients[1]))
		}
	}
}

// One shard runs all stages on a micro-batch before it begins the next.
func TestPythonOneShardMayShareValues(t *testing.T) {
	cfg := sharingConfig("dict", 1)
	p, d, err := describePipeline(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Program.Layout = &d.Layout
	parameters, b := startOfStages(t, p, d), batch(9, cfg.Schema, 1)
	_, got, _ := pipelineGradient(t, p, cfg, 1, parameters, b)
	want := make([]float32, len(got))
	if _, err := p.ShardGradient(&program.Shard{Count: 1, EndStage: 3, MicroBatches: 1}, parameters, b, want); err != nil {
		t.Fatal(err)
	}
	if difference := maxDiff(got, want); !(difference < 1e-5) { // The sums have another order.
		t.Errorf("the gradients of three micro-batches and of one differ by %g", difference)
	}
}

// Without a label, an evaluation runs a stage on one record after another, and then the next stage.
func TestPythonOneShardRefusesSharedValuesWithoutALabel(t *testing.T) {
	cfg := sharingConfig("dict", 1)
	cfg.Program.Class = "sharing:Unlabeled"
	cfg.Schema.Label, cfg.Schema.Classes, cfg.Schema.Target = "", nil, &model.Feature{Scale: 1}
	cfg.Schema.Positives, cfg.Schema.Unlabeled = true, true
	cfg.Sample.Labels, cfg.Sample.Targets = nil, make([]float32, cfg.Sample.Rows)
	if _, _, err := describePipeline(t, cfg); err == nil || !strings.Contains(err.Error(), "so validation and evaluation") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestPythonAuxiliaryLossPassesFromStageToStage(t *testing.T) {
	for shards := 1; shards <= 2; shards++ {
		cfg := sharingConfig("", shards)
		cfg.Program = model.Program{Class: "sharing:Auxiliary"}
		const want = "return it from stage to stage instead, also if it is an auxiliary loss"
		if _, _, err := describePipeline(t, cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%d shards: got %v, want %q", shards, err, want)
		}
	}

	guide, err := os.ReadFile("../../docs/guides/pipelines.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)auxiliary loss from stage to stage.*?```python\n(.*?)```").FindSubmatch(guide)
	if example == nil {
		t.Fatal("the guide has no example of an auxiliary loss")
	}
	cfg := program.Config{Program: model.Program{Class: "guide:Gated"}, Schema: schema(5, 0), PipelineShards: 2, Dir: t.TempDir()}
	if err := os.WriteFile(filepath.Join(cfg.Dir, "guide.py"), example[1], 0o600); err != nil {
		t.Fatal(err)
	}
	b := batch(6, schema(5, 2), 1)
	b.Labels, b.Targets = nil, []float32{1, -1, 0, 2, 1, 0}
	cfg.Schema.Label, cfg.Schema.Target = "y", &model.Feature{Name: "y", Scale: 1}
	cfg.Sample = model.Batch{Rows: b.Rows, Features: b.Features, Targets: b.Targets}
	p, d, err := describePipeline(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	if len(d.Notes) > 0 {
		t.Errorf("the example has the notes %q", d.Notes)
	}
	cfg.Program.Layout = &d.Layout

	// With a head of zeros, only the penalty gives the gate a gradient.
	parameters, gate := startOfStages(t, p, d), d.Layout.StageRanges()[0]
	clear(parameters[gate.End:])
	_, want, _ := pipelineGradient(t, p, cfg, 1, parameters, b)
	_, got, _ := pipelineGradient(t, p, cfg, 2, parameters, b)
	if !slices.Equal(got, want) || slices.Max(got[:gate.End]) <= 0 {
		t.Errorf("two shards have the gradient %v, and one has %v", got, want)
	}
}
