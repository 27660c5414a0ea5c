package reporttext

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/model/evaluation"
)

// isComparable reports whether a metric measures the same thing in two reports.
func isComparable(metric string, a, b *evaluation.Report) bool {
	switch {
	case a.Data.Digest != b.Data.Digest, a.Data.Label != b.Data.Label:
		return false
	case metric == evaluation.PinballLoss:
		return a.Quantile == b.Quantile
	case metric == evaluation.TweedieDeviance:
		return a.VariancePower == b.VariancePower
	}
	m, err := evaluation.ParseMetric(metric)
	return a.Positive == b.Positive || (!evaluation.DependsOnPositive(metric) && (err != nil || !m.UsesRanks()))
}

// Mismatch explains why the metrics of two reports are not all comparable, and how to get comparable reports. It returns
// "" if all metrics are comparable.
func Mismatch(nameA, nameB string, a, b *evaluation.Report) string {
	if a.Data.Label != b.Data.Label {
		return fmt.Sprintf("%s predicts %s and %s predicts %s, so their metrics are not comparable", nameA, cell(a.Data.Label), nameB, cell(b.Data.Label))
	}
	var differences []string
	flags := "--data"
	compare := func(what, flag, x, y string) {
		if x != y {
			differences = append(differences, fmt.Sprintf("%s (%s and %s)", what, cell(cmp.Or(x, "none")), cell(cmp.Or(y, "none"))))
			flags += ", " + flag
		}
	}
	compare("weight", "--weight", a.Data.Weight, b.Data.Weight)
	compare("group", "--group", a.Data.Group, b.Data.Group)
	// The digest also covers the weight and the group, so it identifies the records only if those agree.
	if a.Data.Records != b.Data.Records || (differences == nil && a.Data.Digest != b.Data.Digest) {
		differences = append(differences, "records")
	}
	affected := "their metrics"
	if differences == nil {
		affected = "metrics such as precision and recall"
	}
	compare("positive class", "--positive", a.Positive, b.Positive)
	if differences == nil {
		return ""
	}
	return fmt.Sprintf("the evaluations of %s and %s differ in their %s, so %s are not comparable; run 'weir model evaluate' for both with the same %s",
		nameA, nameB, strings.Join(differences, ", "), affected, flags)
}
