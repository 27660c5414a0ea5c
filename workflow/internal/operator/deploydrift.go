package operator

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
)

// Drift adjusts drift detection for single columns of a deployment.
type Drift struct {
	// Thresholds has, for each column, the lowest PSI at which the column counts as drifted.
	Thresholds map[string]float64 `json:"thresholds,omitempty"`
	// Mute lists the columns whose drift is not reported.
	Mute []string `json:"mute,omitempty"`
}

const maxDriftColumns = drift.MaxNumbers + drift.MaxCategories

var driftSetting = Setting{
	Name: "drift", Optional: true,
	Doc: "Drift detection for single inputs, or for the predictions as weir_prediction. An empty mapping removes all settings. Default: unchanged.",
	Type: ObjectOf(
		Setting{
			Name: "thresholds", Type: Type{Kind: Map, Items: &Type{Kind: Number, Range: greaterThan(0)}, AtMost: maxDriftColumns},
			Doc: "Population stability index (PSI) from which a column has drifted, such as {age: 0.3}. Other columns have the threshold 0.1.",
		},
		Setting{Name: "mute", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: maxDriftColumns}, Doc: "Columns whose drift is not reported."},
	),
}

// Settings returns the stored form, which is nil for the defaults.
func (d *Drift) Settings() *weirv1.DriftSettings {
	if len(d.Thresholds)+len(d.Mute) == 0 {
		return nil
	}
	return &weirv1.DriftSettings{Thresholds: d.Thresholds, Mute: d.Mute}
}

// Check returns a problem if the settings name a column that a model lacks, or "".
func (d *Drift) Check(s *model.Signature) string {
	known := []string{drift.PredictionName}
	for _, input := range s.Inputs {
		known = append(known, input.Name)
	}
	for _, name := range append(slices.Sorted(maps.Keys(d.Thresholds)), d.Mute...) {
		if slices.Contains(known, name) {
			continue
		}
		if similar := humanize.Closest(name, known); similar != "" {
			return fmt.Sprintf("drift: the model has no input %q; did you mean %q?", name, similar)
		}
		return fmt.Sprintf("drift: the model has no input %q; name an input, or %s for the predictions", name, drift.PredictionName)
	}
	return ""
}

// DescribeDrift formats drift settings, which may be nil, as they are written in a spec.
func DescribeDrift(s *weirv1.DriftSettings) string {
	var parts, thresholds []string
	for _, name := range slices.Sorted(maps.Keys(s.GetThresholds())) {
		thresholds = append(thresholds, fmt.Sprintf("%s: %g", name, s.Thresholds[name]))
	}
	if len(thresholds) > 0 {
		parts = append(parts, "thresholds: {"+strings.Join(thresholds, ", ")+"}")
	}
	if len(s.GetMute()) > 0 {
		parts = append(parts, "mute: ["+strings.Join(s.Mute, ", ")+"]")
	}
	return "{" + strings.Join(parts, ", ") + "}"
}
