package summary

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

const (
	// minImportance is the smallest importance that is mentioned.
	minImportance = 0.1
	// maxNamedSettings is the most settings that are listed by name.
	maxNamedSettings = 3
)

// describeComparison summarizes a comparison in words: which run is best, and which settings made the difference.
func describeComparison(c *weirv1.CompareRunsResponse, runs []*weirv1.RunSummary, metric string) string {
	var parts []string
	missing, diverged := 0, 0
	for _, run := range runs {
		if score, ok := run.Metrics[c.Metric]; !ok {
			missing++
		} else if !isFinite(score) {
			diverged++
		}
	}
	if len(c.Warnings) == 0 && len(runs)-missing-diverged > 1 {
		parts = append(parts, describeWinner(c, scoresOf(c), metric))
	}
	if c.Metric != "" && missing > 0 {
		parts = append(parts, fmt.Sprintf("%s no %s.", humanize.Plural(missing, "run has", "runs have"), metric))
	}
	if diverged > 0 {
		parts = append(parts, fmt.Sprintf("The %s of %s is NaN or infinite.", metric, humanize.Plural(diverged, "run", "runs")))
	}
	var important, winning []string
	differing := c.Settings[:0:0]
	for _, s := range c.Settings {
		if s.Differs {
			differing = append(differing, s)
		}
		if s.GetExplains() >= minImportance && len(important) < maxNamedSettings {
			important = append(important, fmt.Sprintf("%s %.0f%%", displayLabel(s), 100*s.GetExplains()))
			if best := bestOf(c); len(best) == 1 {
				winning = append(winning, displayLabel(s)+" "+orNone(s.Values[best[0]]))
			}
		}
	}
	switch {
	case len(c.Runs) < 2:
	case len(important) > 0 && len(c.Warnings) == 0:
		if len(winning) > 0 {
			parts = append(parts, fmt.Sprintf("The best run has %s.", strings.Join(winning, ", ")))
		}
		parts = append(parts, fmt.Sprintf("Share of the variation in the %s ranking that each parameter explains: %s.", metric, strings.Join(important, ", ")))
	case len(differing) == 0 && !anyDiffers(c.Data):
		parts = append(parts, "The runs have the same parameters and data.")
	case len(differing) == 0:
		parts = append(parts, "The runs have the same parameters but different data.")
	case len(differing) <= maxNamedSettings:
		names := make([]string, len(differing))
		for i, s := range differing {
			names[i] = displayLabel(s)
			if len(c.Runs) == 2 && len(s.Values[0])+len(s.Values[1]) < 40 {
				names[i] += fmt.Sprintf(" (%s and %s)", orNone(s.Values[0]), orNone(s.Values[1]))
			}
		}
		parts = append(parts, fmt.Sprintf("Parameters that differ: %s.", strings.Join(names, ", ")))
	default:
		parts = append(parts, fmt.Sprintf("The runs differ in %d parameters.", len(differing)))
	}
	return strings.Join(parts, " ")
}

// bestOf returns the indexes of the runs with the best value of the comparison's metric.
func bestOf(c *weirv1.CompareRunsResponse) []uint32 {
	for _, m := range c.Metrics {
		if m.Name == c.Metric {
			return m.Best
		}
	}
	return nil
}

// displayLabel returns the label of a parameter, with an optimizer's "rate" under its documented name.
func displayLabel(s *weirv1.ComparedSetting) string {
	if strings.HasSuffix(s.Name, ".optimizer.rate") {
		return strings.TrimSuffix(s.Label, "rate") + "learning_rate"
	}
	return s.Label
}

// describeWinner returns a sentence that names the best run.
func describeWinner(c *weirv1.CompareRunsResponse, scores []float64, name string) string {
	var m *weirv1.ComparedMetric
	for _, m = range c.Metrics {
		if m.Name == c.Metric {
			break
		}
	}
	if m.DirectionUnknown {
		return fmt.Sprintf("The runs are not ranked: it is unknown whether a higher or a lower %s is better.", name)
	}
	if len(m.Best) == 0 {
		return fmt.Sprintf("All runs have the same %s.", name)
	}
	first := m.Best[0]
	value := FormatMetric(scores[first])
	switch {
	case len(m.Best) == 2:
		return fmt.Sprintf("Runs %d and %d have the best %s, %s.", c.Runs[first].GetNumber(), c.Runs[m.Best[1]].GetNumber(), name, value)
	case len(m.Best) > 1:
		return fmt.Sprintf("%s the best %s, %s.", humanize.Plural(len(m.Best), "run has", "runs have"), name, value)
	case len(c.Runs) == 2:
		return fmt.Sprintf("Run %d is better: %s %s vs. %s.", c.Runs[first].GetNumber(), name, value, FormatMetric(scores[1-first]))
	}
	return fmt.Sprintf("Run %d is the best of %d: %s %s.", c.Runs[first].GetNumber(), len(c.Runs), name, value)
}

func anyDiffers(rows []*weirv1.ComparedSetting) bool {
	return slices.ContainsFunc(rows, func(r *weirv1.ComparedSetting) bool { return (row{r.Name, r.Values}).differs() })
}

func orNone(value string) string { return cmp.Or(value, "none") }

// NumericOutputs lists the numeric outputs of a step with their values, the main metric first; "" if it has none.
func NumericOutputs(run *weirv1.Run, step string) string {
	s := Of(run)
	names := slices.Sorted(maps.Keys(s.Metrics))
	slices.SortStableFunc(names, func(a, b string) int { return metricOrder(a, s.MainMetric) - metricOrder(b, s.MainMetric) })
	var list []string
	for _, name := range names {
		if output, ok := strings.CutPrefix(name, step+"."); ok {
			list = append(list, output+" "+FormatMetric(s.Metrics[name]))
		}
	}
	return strings.Join(list, ", ")
}
