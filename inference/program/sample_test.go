package program_test

import (
	"encoding/json"
	"math"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// startOnTokens runs a class of testdata/probes.py on records whose features are integers from 1 to 29.
func startOnTokens(t *testing.T, class, arguments string) (*program.Program, *program.Description, program.Batch) {
	t.Helper()
	s := schema(4, 3)
	s.Edition = edition.Newest
	b := batch(program.SampleRecords, s, 5)
	for i := range b.Features {
		b.Features[i] = float32(1 + i*11%29)
	}
	p, d := start(t, program.Config{
		Program: model.Program{Class: "probes:" + class, Arguments: json.RawMessage(arguments)}, Schema: s, Seed: 3,
		Sample: model.Batch{Rows: b.Rows, Features: b.Features, Labels: b.Labels},
	})
	return p, d, b
}

func TestPythonModuleIsCheckedAndExportedWithRealRecords(t *testing.T) {
	p, d, _ := startOnTokens(t, "Tokens", "")
	if graph, reason, err := p.Graph(t.Context(), d); err != nil || len(graph) == 0 {
		t.Errorf("no graph: %s, %v", reason, err)
	}
}

// The module Weighted saves the first feature of each record in forward, and its loss uses it as the record's weight.
func TestPythonLossCanUseValuesSavedByForward(t *testing.T) {
	for _, arguments := range []string{
		`{"reduction": "none"}`, `{"reduction": "mean"}`, `{"reduction": "sum"}`,
		`{"reduction": "mean", "training_only": true}`, `{"reduction": "sum", "training_only": true}`,
	} {
		p, d, b := startOnTokens(t, "Weighted", arguments)
		logits := make([]float32, 3*b.Rows)
		if err := p.Outputs(d.Start, b.Arrays, logits); err != nil {
			t.Fatal(err)
		}
		want := 0.0
		for i, label := range b.Labels {
			total := 0.0
			for _, logit := range logits[3*i:][:3] {
				total += math.Exp(float64(logit))
			}
			want += float64(b.Features[4*i]) * (math.Log(total) - float64(logits[3*i+int(label)]))
		}
		loss, err := p.Gradient(d.Start, b, make([]float32, len(d.Start)))
		if err != nil || math.Abs(loss-want) > 1e-5*want || len(d.Notes) > 0 {
			t.Errorf("%s: loss %g, want %g; notes %q, error %v", arguments, loss, want, d.Notes, err)
		}
	}
}

func TestPythonLossOfUnknownReductionGetsANote(t *testing.T) {
	_, d, _ := startOnTokens(t, "Contrastive", "")
	if notes := strings.Join(d.Notes, "\n"); !strings.Contains(notes, "treated as a mean") {
		t.Errorf("notes: %q", notes)
	}
}
