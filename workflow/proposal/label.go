package proposal

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// commonLabelNames are common names of label columns.
var commonLabelNames = []string{"label", "target", "class", "y", "click"}

// labelColumn returns the index of the column to predict: the column that the label argument names, or one with a common
// label name, or the ratings of items by users, or else the last column that is not an index or a time. Times usually record when a row was created.
func labelColumn(columns []dataloader.Column, label string) (int, error) {
	if label != "" {
		if i := slices.IndexFunc(columns, func(c dataloader.Column) bool { return c.Name == label }); i >= 0 {
			return i, nil
		}
		return 0, fmt.Errorf("label column %q not found (available: %s)", label, joinNames(columns))
	}
	find := func(name string) int {
		return slices.IndexFunc(columns, func(c dataloader.Column) bool { return strings.EqualFold(c.Name, name) })
	}
	for _, name := range commonLabelNames {
		isCoordinate := name == "y" && find("z") >= 0
		if i := find(name); i >= 0 && !isCoordinate {
			return i, nil
		}
	}
	has := func(name *regexp.Regexp) bool {
		return slices.ContainsFunc(columns, func(c dataloader.Column) bool { return name.MatchString(c.Name) })
	}
	if i := find("rating"); i >= 0 && has(userName()) && has(itemName()) { // Elsewhere, a rating is often a feature.
		return i, nil
	}
	for i, c := range slices.Backward(columns) {
		if c.Index || c.IsRowNumber() || c.Appended {
			continue
		}
		if c.Type != "" && c.Type != dataloader.TypeTime && c.Type != dataloader.TypeDate && !c.Stamps { // Ids of ten digits are no label either.
			return i, nil
		}
	}
	return len(columns) - 1, nil
}

// joinNames lists the names of the first columns for a message.
func joinNames(columns []dataloader.Column) string {
	const maxListed = 40
	var names []string
	for _, c := range columns[:min(len(columns), maxListed)] {
		names = append(names, c.Name)
	}
	if len(names) < len(columns) {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

// isRegression reports whether a label holds quantities rather than classes. It decides the cases that the split
// operator rejects as ambiguous. A label holds quantities if it is fractional with more than two distinct values (such as
// half-star ratings), if it is a count, or if it has many distinct integers with gaps between them.
func isRegression(label dataloader.Column, records int) bool {
	if label.Numbers == nil || label.Categorical {
		return false
	}
	isInteger := label.Type == dataloader.TypeInteger
	return (!isInteger && label.Distinct > 2) || dataloader.HoldsNumbers(label.Distinct, records, isInteger) || hasGaps(label) ||
		(isInteger && holdsCounts(label, records))
}

// Label names that indicate counts, or classes.
var (
	countName = lazyregexp.New(`(?i)(^|[_ -])(count|cnt|quantity|qty)$|^(n|num|number[_ ]of)[_ ]`)
	className = lazyregexp.New(`(?i)(^|[_ -])(label|class|category|type|code|id|digit)$`)
)

// holdsCounts distinguishes counts from numbered classes. The most frequent counts are adjacent, whereas the
// frequencies of classes are about equal or unrelated to their numbers.
func holdsCounts(label dataloader.Column, records int) bool {
	const minDistinct = 11 // Digits, and ratings up to 10, are classes.
	switch {
	case label.Distinct > 2 && countName().MatchString(label.Name):
		return true
	case label.Distinct < minDistinct || len(label.Frequent) == 0 || className().MatchString(label.Name):
		return false
	}
	low, high := math.Inf(1), math.Inf(-1)
	for _, value := range label.Frequent {
		x, err := strconv.ParseFloat(value.Value, 64)
		if err != nil {
			return false
		}
		low, high = min(low, x), max(high, x)
	}
	hasPeak := 2*label.Frequent[0].Records*label.Distinct > 3*(records-label.Missing)
	return hasPeak && high-low <= max(5, (label.Numbers.Max-label.Numbers.Min)/3)
}

// hasGaps reports whether a label has many distinct numbers that cover at most half of their range. That is typical
// of prices, whereas classes are numbered consecutively.
func hasGaps(label dataloader.Column) bool {
	return label.Distinct >= dataloader.MinDistinctNumbers && label.Numbers.Max-label.Numbers.Min >= 2*float64(label.Distinct)
}

// warnOfRareClass warns if a class has less than a tenth of an equal share of the records. It does not stratify the
// split, because that would reject overrides such as 'holdout_rows: last' that existing scripts pass.
func (p *Proposal) warnOfRareClass(label dataloader.Column, records int) {
	if p.Deviation > 0 || len(label.Frequent) != label.Distinct { // A profile lists only the most frequent classes.
		return
	}
	rarest, records := label.Frequent[label.Distinct-1], records-label.Missing
	if 10*rarest.Records*label.Distinct >= records {
		return
	}
	advice := "check its recall in the evaluation report, and give its records more 'weight' in the split step"
	if label.Distinct == 2 {
		advice = "check its recall, and add a decision_threshold step (see docs/guides/evaluation.md#decision-thresholds)"
	}
	if p.Order == "" {
		advice += "; 'stratify: true' in the split step gives the test set its exact share of the class"
	}
	p.Warnings = append(p.Warnings,
		fmt.Sprintf("column %s: class %q is rare (%d of %d records), so a model that never predicts it still has a high accuracy; %s",
			oneLine(label.Name), rarest.Value, rarest.Records, records, advice))
}

// Baseline is the condition under which a model is deployed: it must beat a prediction that ignores all features.
type Baseline struct {
	Condition, Why string
}

// constantBaseline is the usual condition.
var constantBaseline = Baseline{"steps.evaluate.beats_baseline", "The baseline is the best constant prediction for the test set."}

// strictBaseline is the condition for a model that may have learned nothing, and could beat the baseline by chance. It
// requires a likelihood ratio of e³, about 20, on the test set; see Leaderboard.isClearWin.
func (p *Proposal) strictBaseline() Baseline {
	condition := "steps.evaluate.log_loss < steps.evaluate.baseline - 3 / steps.evaluate.records"
	if p.Deviation > 0 {
		condition = "steps.evaluate.rmse < steps.evaluate.baseline * (1 - 3 / steps.evaluate.records)"
	}
	return Baseline{condition, "The model comparison found no clear signal, so the model must beat the best constant by more than chance."}
}
