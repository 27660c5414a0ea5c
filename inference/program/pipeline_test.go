package program_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// mailboxes connects the shards of a pipeline in one process.
type mailboxes struct {
	*sync.Map // of channels, by sender and phase
	shard     int
}

func (m mailboxes) box(shard, phase int) chan []float32 {
	box, _ := m.LoadOrStore([2]int{shard, phase}, make(chan []float32, 1))
	return box.(chan []float32)
}

func (m mailboxes) Post(phase int, values []float32) error {
	m.box(m.shard, phase) <- slices.Clone(values)
	return nil
}

func (m mailboxes) TakeAll(shard, phase int, _ []float32) ([]float32, error) {
	return <-m.box(shard, phase), nil
}

// pipelineGradient computes all shards of a pipeline at once.
func pipelineGradient(t *testing.T, p *program.Program, cfg program.Config, shards int, parameters []float32, b program.Batch) (
	loss float64, gradient []float32, absent []int,
) {
	t.Helper()
	spec := model.Spec{Program: &cfg.Program}
	m, err := model.New(spec, cfg.Schema)
	if err != nil {
		t.Fatal(err)
	}
	d, err := m.Divide(model.Parallel{Shards: shards, Split: model.SplitPipeline}, spec)
	if err != nil {
		t.Fatal(err)
	}
	gradient, results, boxes := slices.Repeat([]float32{7}, len(parameters)), make([]program.ShardResult, shards), new(sync.Map)
	var group errgroup.Group
	for i := range shards {
		s := program.Shard{Index: i, Count: shards, MicroBatches: 3, Link: mailboxes{boxes, i}, Loans: d.Loans()}
		s.FirstStage, s.EndStage = d.StagesOf(i)
		first, end := d.Range(i)
		group.Go(func() (err error) {
			if err := s.ShareTies(s.Link, 0, parameters[first:end]); err != nil {
				return err
			}
			results[i], err = p.ShardGradient(&s, parameters[first:end], b, gradient[first:end])
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		absent = append(absent, r.Absent...)
		if r.Loss != results[0].Loss {
			t.Errorf("the shards have the losses %g and %g", results[0].Loss, r.Loss)
		}
	}
	return results[0].Loss, gradient, absent
}

func TestPythonShardsDoNotChangeAGradient(t *testing.T) {
	for _, device := range []string{"", "cpu"} {
		cfg := program.Config{Program: model.Program{Class: "staged:Net"}, Schema: schema(5, 3), PipelineShards: 2, Device: device}
		p, d := start(t, cfg)
		cfg.Program.Layout = &d.Layout
		var parameters []float32
		for stage := range d.Layout.Stages {
			values, err := p.StageStart(stage)
			if err != nil {
				t.Fatal(err)
			}
			parameters = append(parameters, values...)
		}
		if err := p.Release(); err != nil || len(d.Notes) > 0 {
			t.Fatal(err, d.Notes)
		}
		b := batch(8, cfg.Schema, 1)
		wantLoss, want, absent := pipelineGradient(t, p, cfg, 1, parameters, b)
		if !slices.Equal(absent, []int{4, 5, 6}) { // the buffer and the frozen layer
			t.Errorf("the tensors %v of %v have no gradient", absent, d.Layout.Tensors)
		}
		for shards := 2; shards <= 4; shards++ {
			if loss, got, missing := pipelineGradient(t, p, cfg, shards, parameters, b); loss != wantLoss || !slices.Equal(got, want) || !slices.Equal(missing, absent) {
				t.Errorf("%d shards: loss %g, want %g; the gradient differs by %g", shards, loss, wantLoss, maxDiff(got, want))
			}
		}
		b.Draws.Stream++
		if loss, _, _ := pipelineGradient(t, p, cfg, 2, parameters, b); loss == wantLoss {
			t.Error("dropout does not depend on the step")
		}

		spoiled := slices.Clone(parameters)
		spoiled[d.Layout.StageRanges()[1].First] = float32(math.NaN())
		result, err := p.ShardGradient(&program.Shard{Count: 1, EndStage: 5, MicroBatches: 2}, spoiled, b, make([]float32, len(spoiled)))
		if err != nil || !math.IsNaN(result.Loss) || !strings.HasPrefix(result.Reason, "stage 1 (Middle) first returns NaN") {
			t.Errorf("with a NaN in stage 1: %+v, %v", result, err)
		}

		// The same seed gives the whole module the same values, and its forward agrees with the stages.
		whole, described := start(t, program.Config{Program: model.Program{Class: "staged:Net"}, Schema: cfg.Schema})
		got, wanted := make([]float32, 3*b.Rows), make([]float32, 3*b.Rows)
		if err := errors.Join(p.Outputs(parameters, b.Arrays, got), whole.Outputs(slices.Clone(described.Start), b.Arrays, wanted)); err != nil {
			t.Fatal(err)
		}
		if difference := maxDiff(got, wanted); !(difference < 1e-5) {
			t.Errorf("the outputs differ from those of forward by %g", difference)
		}
	}
}

func TestPythonTiedGradientDoesNotDependOnTheShards(t *testing.T) {
	cfg := program.Config{Program: model.Program{Class: "staged:Tied"}, Schema: schema(5, 3)}
	cfg.Schema.Edition = encoding.SharedWeights
	whole, described := start(t, cfg)
	parameters, b := slices.Clone(described.Start), batch(8, cfg.Schema, 1) // The names are in the order of the stages.
	plain := make([]float32, len(parameters))
	if _, err := whole.Gradient(parameters, b, plain); err != nil {
		t.Fatal(err)
	}

	cfg.PipelineShards = 2
	p, d := start(t, cfg)
	cfg.Program.Layout = &d.Layout
	_, want, _ := pipelineGradient(t, p, cfg, 1, parameters, b)
	if difference := maxDiff(want, plain); !(difference < 1e-5) {
		t.Errorf("the gradient differs from that of the whole module by %g", difference)
	}
	for _, shards := range []int{2, 3, 7} {
		if _, got, absent := pipelineGradient(t, p, cfg, shards, parameters, b); !slices.Equal(got, want) || len(absent) > 0 {
			t.Errorf("%d shards: the gradient differs by %g, and lacks the tensors %v", shards, maxDiff(got, want), absent)
		}
	}
}

func TestPythonPipelineRefusals(t *testing.T) {
	interpreter := python.With(t, "torch")
	parent := openParent(t, interpreter)
	for flaw, want := range map[string]string{
		"tied":           "second.layers.1.weight is tied between stage 1 (Middle) and stage 3 (Linear), which requires edition 6",
		"batch norm":     "stage 3 (BatchNorm1d) modifies frozen.num_batches_tracked",
		"lazy":           "last.weight belongs to a lazy layer",
		"reads values":   "the constructor reads the values of a parameter",
		"derived buffer": "the buffer last.scale is random or depends on a parameter",
		"borrows":        "stage 3 (Linear) returns NaN",
		"object":         "stage 3 (Linear) returned a value of type object",
		"omits":          "last.bias belongs to no stage",
		"creates":        "stage 5 has the parameter weight, which the module lacks",
		"itself":         "must return a list of submodules",
		"":               "add a method pipeline_stages",
	} {
		cfg := program.Config{Schema: schema(5, 3), PipelineShards: 2, Python: interpreter, Parent: parent, Dir: "testdata", Output: t.Output()}
		cfg.Sample, cfg.Program = sampleOf(cfg.Schema), model.Program{Class: "staged:Net", Arguments: fmt.Appendf(nil, `{"flaw": %q}`, flaw)}
		if flaw == "" {
			cfg.Program = model.Program{Class: "staged:Middle"}
		}
		p, err := program.Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Describe(t.Context())
		if fault, ok := errors.AsType[*program.Fault](err); !ok || !strings.Contains(fault.Message, want) {
			t.Errorf("%s: got %v, want a fault with %q", flaw, err, want)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	}
}
