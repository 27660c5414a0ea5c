package warmstart

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

func TestLostThresholdIsReported(t *testing.T) {
	schema := model.Schema{Edition: edition.Newest, Features: []model.Feature{{Name: "x", Scale: 1}}, Label: "y", Classes: []string{"a", "b"}}
	for _, decision := range []*model.Decision{nil, {Class: 1, Threshold: 0.3}} {
		var config workflow.TrainConfig
		config.Data.Schema = schema
		w := Model{chained: true, base: model.Trained{Schema: schema, Decision: decision}}
		if err := w.adaptConfig(&config); err != nil || strings.Contains(strings.Join(w.Notes, ""), "decision threshold") != (decision != nil) {
			t.Errorf("decision %v: notes %q, error %v", decision, w.Notes, err)
		}
	}
}
