package replay_test

import (
	"math"
	"strings"
	"testing"

	"github.com/weir-ml/weir/training/replay"
)

func TestCompare(t *testing.T) {
	type values = map[string]float64
	const loss, norm = replay.Loss, replay.GradientNorm
	for _, c := range []struct {
		name               string
		recorded, replayed values
		metric             string // that differs
		isCompared         bool
	}{
		{"equal", values{loss: 1, norm: 2, "rate": 1}, values{loss: 1, norm: 2, "rate": 3}, "", true},
		{"the last bit of a loss", values{loss: 1}, values{loss: math.Nextafter(1, 2)}, loss, true},
		{"the last bits of a norm", values{norm: 1}, values{norm: 1.000001}, "", true},
		{"only the norm", values{loss: 1, norm: 1}, values{loss: 1, norm: 1.001}, norm, true},
		{"both skipped", values{norm: math.NaN()}, values{norm: math.NaN()}, "", true},
		{"one skipped", values{norm: math.NaN()}, values{loss: 1, norm: 1}, norm, true},
		{"nothing in common", values{loss: 1}, values{"validation_rmse": 1}, "", false},
		{"no record", nil, values{loss: 1}, "", false},
	} {
		d, isCompared := replay.Compare(7, c.recorded, c.replayed)
		metric := ""
		if d != nil {
			metric = d.Metric
		}
		if metric != c.metric || isCompared != c.isCompared {
			t.Errorf("%s: got %+v, %t; want a difference in %q, %t", c.name, d, isCompared, c.metric, c.isCompared)
		}
	}
}

func TestExplain(t *testing.T) {
	far := replay.Difference{Step: 21, Metric: replay.Loss, Recorded: 0.5, Replayed: 0.75}
	near := replay.Difference{Step: 21, Metric: replay.Loss, Recorded: 0.5, Replayed: 0.5000001}
	for _, c := range []struct {
		job        replay.Job
		difference replay.Difference
		stops      bool
		want       []string
	}{
		{replay.Job{Kind: replay.Loop, Restored: 20}, far, false, []string{"step 21 has the loss 0.75", "it had 0.5;", "opt.keep", "the result may differ"}},
		{replay.Job{Kind: replay.Program, Parent: 3, IsRequired: true}, far, true, []string{"run 3 recorded 0.5;", "unseeded", "would not continue"}},
		{replay.Job{Kind: replay.Program}, near, false, []string{"loss 0.5000001", "last digits"}},
		{replay.Job{Kind: replay.Program, Parent: 3, IsRequired: true, Excuse: "another GPU"}, far, false, []string{"cause: another GPU; the fork continues"}},
		{replay.Job{Parent: 3, IsRequired: true, IsInspection: true}, far, true, []string{"cannot be examined"}},
	} {
		message := c.job.Explain(c.difference)
		for _, want := range c.want {
			if !strings.Contains(message, want) || c.job.Stops() != c.stops {
				t.Errorf("%+v: got %q, stopping: %t; want %q, %t", c.job, message, c.job.Stops(), want, c.stops)
			}
		}
	}
}
