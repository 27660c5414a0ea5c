package summary

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/rules"
)

func TestMetricOfOtherWeightsIsNotTheScoreOfARun(t *testing.T) {
	fit := &weirv1.Step{
		Name: "fit", Operator: "command", Metrics: map[string]float64{"val_accuracy": 0.9, "loss": 0.2},
		MetricSummaries: map[string]*weirv1.MetricSummary{"val_accuracy": {Origin: weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS}},
	}
	run := &weirv1.Run{LogFormat: uint32(rules.Chains), Edition: uint32(edition.AttributedScores), Steps: []*weirv1.Step{fit}}
	if got := Of(run).GetMainMetric(); got != "fit.loss" {
		t.Errorf("the main metric is %q", got)
	}
}
