// Package driftsummary turns the drift statistics of a deployment into a status and a short text. It is pure. What was
// not measured is reported as such, never as the absence of drift. Start with Of.
package driftsummary

import (
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model/drift"
)

// The values of ShowRecordsResponse.drift.
const (
	NotMeasured = "not measured"
	TooFew      = "too few records"
	NoDrift     = "no drift"
	Drift       = "drift"
)

// resetNote explains why an earlier alert may be gone: the counts live in the memory of a serving process.
const resetNote = "Drift statistics and alerts are reset when a serving process restarts or the version moves to another process."

// Summarize summarizes the statistics of a deployment's current version. v is nil if no process has reported any. since
// is when the count of its records began, or zero if that is unknown. muted are the columns that the deployment ignores.
// lacksReference is set for an imported model that was registered without a reference table.
func Summarize(v *weirv1.RecordFigures, since time.Time, muted []string, lacksReference bool) (status, summary string) {
	switch {
	case lacksReference:
		return NotMeasured, "Drift is not measured: an imported model has no baseline of its training data. To add one, register it with a reference table."
	case v == nil || (v.Records == 0 && v.MeasuredInputs == 0):
		return NotMeasured, "Drift is not measured: no serving process has reported any records. " + resetNote
	}
	findings, window := describeDrift(v), ""
	if !since.IsZero() {
		window = " (counted since " + since.UTC().Format(time.DateTime) + " UTC)"
	}
	switch {
	case v.MeasuredInputs == 0:
		text := fmt.Sprintf("Input drift is not measured: version %d has no baseline for its inputs.", v.Version)
		if len(findings) > 0 {
			return Drift, strings.Join(append(findings, text), " ")
		}
		return NotMeasured, text + " Raw text, files, and models that were trained with an earlier release have no baseline."
	case v.DriftRecords < drift.MinRecords:
		return TooFew, fmt.Sprintf("Too few records to measure drift: version %d has %d recent records%s. At least %d must reach the same serving process. %s",
			v.Version, v.DriftRecords, window, drift.MinRecords, resetNote)
	}
	status = Drift
	if len(findings) == 0 {
		status, findings = NoDrift, []string{fmt.Sprintf("No drift detected in %s recent records%s.", humanize.Count(v.DriftRecords), window)}
	}
	if len(v.UnmeasuredInputs) > 0 {
		findings = append(findings, "Distribution drift is not measured for inputs such as "+strings.Join(v.UnmeasuredInputs, ", ")+".")
	}
	if !v.MeasuredOutputs {
		findings = append(findings,
			fmt.Sprintf("Drift of predictions and of unknown categories is not measured: version %d has no baseline for them.", v.Version))
	}
	if len(muted) > 0 {
		findings = append(findings, "Muted: "+strings.Join(muted, ", ")+".")
	}
	return status, strings.Join(findings, " ")
}

// describeDrift returns one sentence for each kind of drift that was detected.
func describeDrift(v *weirv1.RecordFigures) (sentences []string) {
	if v.Records < drift.MinRecords {
		return nil
	}
	var large, moderate []string
	drifted := v.Drifted
	if v.DriftedPrediction != nil {
		drifted = append(slices.Clip(drifted), v.DriftedPrediction)
	}
	for _, d := range drifted {
		text := fmt.Sprintf("%s (PSI %.2f: %s)", d.Name, d.Psi, d.Detail)
		if d.Psi > drift.Large {
			large = append(large, text)
		} else {
			moderate = append(moderate, text)
		}
	}
	add := func(title string, items []string) {
		if len(items) > 0 {
			sentences = append(sentences, title+": "+strings.Join(items, ", ")+".")
		}
	}
	add("Drift detected", large)
	add("Moderate drift", moderate)
	return sentences
}
