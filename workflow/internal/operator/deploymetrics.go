package operator

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// Measures returns the custom metrics and slices of a deployment, or nil if it has none.
func (c *DeployConfig) Measures() *weirv1.Measures {
	if len(c.Metrics)+len(c.Slices) == 0 {
		return nil
	}
	return &weirv1.Measures{Metrics: c.Metrics, Slices: c.Slices}
}

// CheckMeasures validates the metrics and slices against the columns of a model's inputs and predictions. It returns a
// problem, or "".
func (c *DeployConfig) CheckMeasures(columns []string) string {
	for _, name := range slices.Sorted(maps.Keys(c.Metrics)) {
		f, problem := parseMetric(c.Metrics[name])
		if problem != "" {
			return fmt.Sprintf("metrics.%s: %s", name, problem)
		}
		for _, column := range f.Columns() {
			if !slices.Contains(columns, column.Name) {
				return fmt.Sprintf("metrics.%s: the model has no column %q%s", name, column.Name, humanize.Suggest(column.Name, columns))
			}
		}
	}
	for _, column := range c.Slices {
		if !slices.Contains(columns, column) {
			return fmt.Sprintf("slices: the model has no column %q%s", column, humanize.Suggest(column, columns))
		}
	}
	return ""
}

// measureRule validates the formulas of metrics, except those that come from another step. Their columns are checked
// later, when the model version is known.
func measureRule(config map[string]any) (setting, problem string) {
	metrics, _ := config["metrics"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		text, ok := metrics[name].(string)
		if found, _ := expression.References(text); !ok || len(found) > 0 {
			continue
		}
		if _, problem := parseMetric(expression.Unescape(text)); problem != "" {
			return "metrics", fmt.Sprintf("metrics.%s: %s", name, problem)
		}
	}
	if replicas := config["replicas"]; replicas == int64(0) && len(metrics)+len(listOf(config["slices"])) > 0 {
		return "replicas", "'metrics' and 'slices' require at least one serving replica; set 'replicas' to 1 or to a range such as 0..4"
	}
	return "", ""
}

func listOf(value any) []any {
	list, _ := value.([]any)
	return list
}

// parseMetric parses a numeric per-record formula.
func parseMetric(text string) (f *formula.Formula, problem string) {
	f, err := formula.ParseUntyped(text)
	switch {
	case err != nil:
		return nil, fmt.Sprintf("%s: %v", syntax.Shorten(text), err)
	case f.IsAggregate():
		return nil, fmt.Sprintf("%s is an aggregate; write a per-record formula, such as age or price > 100000, whose mean is then reported",
			syntax.Shorten(text))
	}
	return f, ""
}

// MetricWarning returns a warning if the formula of a deployment's metric may give a different result than it does in
// check and transform, or "". An invalid formula has no warning.
func MetricWarning(name, text string) string {
	f, problem := parseMetric(text)
	if problem != "" {
		return ""
	}
	pitfall := f.Pitfall(func(column string) bool { return strings.HasPrefix(column, "weir_") })
	if pitfall == "" {
		return ""
	}
	return fmt.Sprintf("metrics.%s: unlike the transform operator, a deployment does not detect column types: %s", name, pitfall)
}

// warnOfMetrics reports the MetricWarning of each metric of a deploy step.
func warnOfMetrics(step syntax.Field, p *syntax.Reporter) {
	for _, metric := range step.Value.Get("with").Get("metrics").FieldsOrNil() {
		if warning := MetricWarning(metric.Name, expression.Unescape(metric.Value.Text)); warning != "" {
			p.Report(metric.At, "%s", warning)
		}
	}
}
