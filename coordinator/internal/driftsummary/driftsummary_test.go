package driftsummary

import (
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestStatusAndSummary(t *testing.T) {
	type figures = weirv1.RecordFigures
	drifted := func(psi float64) []*weirv1.InputDrift {
		return []*weirv1.InputDrift{{Name: "age", Psi: psi, Detail: "missing"}}
	}
	for name, c := range map[string]struct {
		v            *figures
		imported     bool
		status, text string
	}{
		"no report":         {nil, false, NotMeasured, "no serving process"},
		"imported":          {&figures{Records: 900}, true, NotMeasured, "imported model"},
		"no baseline":       {&figures{Records: 900, DriftRecords: 900}, false, NotMeasured, "no baseline"},
		"predictions":       {&figures{Records: 900, DriftRecords: 900, DriftedPrediction: drifted(3)[0]}, false, Drift, "Input drift is not measured"},
		"old records":       {&figures{Records: 900, DriftRecords: 20, MeasuredInputs: 2}, false, TooFew, "20 recent records (counted since 2027-01-05 09:30:00 UTC). At least 200 must"},
		"moved":             {&figures{MeasuredInputs: 2}, false, TooFew, "since 2027-01-05 09:30:00 UTC). At least 200 must reach the same serving process. Drift statistics and alerts are reset"},
		"clear since":       {&figures{Records: 900, DriftRecords: 900, MeasuredInputs: 2}, false, NoDrift, "since 2027-01-05 09:30:00 UTC)."},
		"missing rate only": {&figures{Records: 900, DriftRecords: 900, Drifted: drifted(3)}, false, Drift, "Drift detected: age"},
		"released model": {
			&figures{Records: 900, DriftRecords: 900, MeasuredInputs: 2, Unknown: map[string]float64{"zip": 0.6}}, false, NoDrift,
			"Drift of predictions and of unknown categories is not measured",
		},
		"muted":           {&figures{Records: 900, DriftRecords: 900, MeasuredInputs: 2, MeasuredOutputs: true}, false, NoDrift, "UTC). Muted: zip."},
		"clear":           {&figures{Records: 900, DriftRecords: 900, MeasuredInputs: 2}, false, NoDrift, "No drift detected in 900"},
		"partly measured": {&figures{Records: 900, DriftRecords: 900, MeasuredInputs: 2, UnmeasuredInputs: []string{"tags"}}, false, NoDrift, "tags"},
		"moderate":        {&figures{Records: 900, DriftRecords: 900, MeasuredInputs: 2, Drifted: drifted(0.2)}, false, Drift, "Moderate drift: age"},
		"large": {
			&figures{Records: 900, DriftRecords: 900, MeasuredInputs: 2, Drifted: drifted(3)}, false, Drift,
			"Drift detected: age (PSI 3.00: missing).",
		},
	} {
		status, text := Summarize(c.v, time.Date(2027, 1, 5, 9, 30, 0, 0, time.UTC), []string{"zip"}, c.imported)
		if status != c.status || !strings.Contains(text, c.text) {
			t.Errorf("%s: got %q, %q; want %q, %q", name, status, text, c.status, c.text)
		}
	}
}
