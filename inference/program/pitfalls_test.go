package program_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonLossThatDependsOnReplicasGetsANote(t *testing.T) {
	// run returns the notes, and the distance between a batch's gradient and the sum of the gradients of its parts.
	run := func(lossExpr string) (notes string, difference float64) {
		p, d, b := startOnTokens(t, "Normalized", fmt.Sprintf(`{"form": %q}`, lossExpr))
		gradient := func(from, to int) []float32 {
			part, result := b, make([]float32, len(d.Start))
			part.Rows, part.Features, part.Labels = to-from, b.Features[4*from:4*to], b.Labels[from:to]
			if _, err := p.Gradient(d.Start, part, result); err != nil {
				t.Fatal(err)
			}
			return result
		}
		sum := gradient(0, 4)
		for i, value := range gradient(4, b.Rows) {
			sum[i] += value
		}
		return strings.Join(d.Notes, "\n"), maxDiff(sum, gradient(0, b.Rows))
	}
	notes, _ := run("cross_entropy(outputs, target, weight=weight)")
	suggestion := regexp.MustCompile(`cross_entropy\(.*\)`).FindString(notes)
	if suggestion == "" {
		t.Fatalf("notes: %q", notes)
	}
	for lossExpr, depends := range map[string]bool{
		suggestion:                       false,
		"cross_entropy(outputs, target)": false,
		"cross_entropy(outputs, target, ignore_index=0)": true,
	} {
		if notes, difference := run(lossExpr); (notes != "") != depends || (difference > 0.01) != depends {
			t.Errorf("%s: the gradients differ by %g; notes %q", lossExpr, difference, notes)
		}
	}
}

func TestPythonScaledFeaturesUsedAsIntegersAreRefused(t *testing.T) {
	interpreter := python.With(t, "torch")
	parent := openParent(t, interpreter)
	for _, c := range []struct {
		ids                         string
		scaled, lazy, fails, warned bool
	}{
		{ids: "x.long().clamp(0, 29)", scaled: true, fails: true, warned: true},
		{ids: "x[:, :2].abs().round().to(torch.int32)", scaled: true, fails: true, warned: true},
		{ids: "(x * 3).floor().clamp(0, 29).long()", scaled: true, warned: true}, // It may bin the features on purpose.
		{ids: "x.mul_(3).clamp(0, 29).long()", scaled: true, warned: true},
		{ids: "x.long()", scaled: true, fails: true, warned: true},
		{ids: "x.long()", scaled: true, lazy: true, fails: true, warned: true},
		{ids: "(x > 0).long()", scaled: true},
		{ids: "(x * 8 + 15).round().long()", scaled: true}, // It undoes the scaling.
		{ids: "(x / 2).long()"},
	} {
		s := schema(4, 3)
		s.Edition = edition.Newest
		for i := range s.Features {
			if c.scaled {
				s.Features[i].Offset, s.Features[i].Scale = 15, 0.125
			}
		}
		sample := sampleOf(s)
		for i := range sample.Features {
			sample.Features[i] = (float32(1+i*11%29) - s.Features[0].Offset) * s.Features[0].Scale
		}
		arguments := json.RawMessage(fmt.Sprintf(`{"ids": %q, "lazy": %t}`, c.ids, c.lazy))
		p, err := program.Start(t.Context(), program.Config{
			Program: model.Program{Class: "probes:Indexed", Arguments: arguments}, Schema: s, Sample: sample,
			Python: interpreter, Parent: parent, Dir: "testdata", Output: t.Output(),
		})
		if err != nil {
			t.Fatal(err)
		}
		d, err := p.Describe(t.Context())
		message := fmt.Sprint(err)
		if err == nil {
			message = strings.Join(d.Notes, "\n")
		}
		if (err != nil) != c.fails || strings.Contains(message, "normalize: none") != c.warned {
			t.Errorf("%+v: %s", c, message)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	}
}
