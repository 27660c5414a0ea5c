package explain

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestMetricOfUnknownDirectionIsNeitherBetterNorWorse(t *testing.T) {
	run := &weirv1.Run{Number: 7, State: weirv1.RunState_RUN_STATE_SUCCEEDED, Steps: []*weirv1.Step{{Name: "fit", Outputs: map[string]string{"sharpness": "3"}}}}
	r := Explain(Facts{Run: run, Earlier: &weirv1.RunSummary{Number: 4, Metrics: map[string]float64{"fit.sharpness": 2}}, Comparable: true})
	if !strings.Contains(r.Sentence, "sharpness 3") || strings.Contains(r.Sentence, "than run 4") {
		t.Errorf("got %q", r.Sentence)
	}
}
