package proposal

import (
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader"
)

// A column leaks if its held-out error is at most these fractions of the error of a constant prediction.
const (
	maxClassError = 0.04
	// maxRankError corresponds to a rank correlation of about 0.999. Legitimate features often reach 0.99.
	maxRankError = 0.001
	// maxPresenceError is lenient, because a field that is filled in after the outcome is often left empty anyway.
	maxPresenceError = 0.25
)

// leakTest finds columns that nearly predict the label by themselves.
type leakTest struct {
	label        dataloader.Column
	isRegression bool
	folds        []int // of each sampled record
}

func (p *Proposal) newLeakTest(profile *dataloader.Profile, label dataloader.Column) leakTest {
	var groups []float64
	if i := slices.IndexFunc(profile.Columns, func(c dataloader.Column) bool { return c.Name == p.Group }); i >= 0 && p.Group != "" {
		groups = variableOf(profile.Columns[i], false).values
	}
	return leakTest{label: label, isRegression: p.Deviation > 0, folds: assignFolds(len(label.Sample), groups)}
}

// warning returns the warning for a feature that leaks the label, or "".
func (t leakTest) warning(c dataloader.Column, isNumeric bool) string {
	name, labelName := oneLine(c.Name), oneLine(t.label.Name)
	isOrdered := isNumeric || (isTime(c) && !t.isRegression) // A quantity that follows the time is a trend.
	feature, label := variableOf(c, isOrdered), variableOf(t.label, t.isRegression)
	limit := maxClassError
	if t.isRegression {
		limit = maxRankError
	}
	if leaks, isExact := predicts(feature, label, t.folds, limit); leaks {
		finding := "its value almost determines"
		if inSameOrder(c.SampleNumbers, t.label.SampleNumbers) {
			finding = "its values are almost perfectly correlated with"
		} else if isExact {
			finding = "its value fully determines"
		}
		return fmt.Sprintf("column %s: %s %s (target leakage); if it is computed from the label or known only afterwards, list it under 'ignore'",
			name, finding, labelName)
	}
	// Presence has two values, so it can reveal one of many classes without predicting the others. Testing in the opposite
	// direction finds that too.
	if leaks, _ := predicts(label, feature.presence(len(t.folds)), t.folds, maxPresenceError); leaks {
		return fmt.Sprintf("column %s: whether it is missing reveals %s (target leakage); "+
			"if it is filled in only after the outcome is known, list it under 'ignore' instead of 'categories'", name, labelName)
	}
	return ""
}

// variable holds the sampled values of a column: quantities if it is ordered, and otherwise the numbers of categories.
// NaN is a missing value.
type variable struct {
	values    []float64
	isOrdered bool
}

// variableOf numbers categories by their first occurrence, because a cached profile has shorter hashes than a new one.
func variableOf(c dataloader.Column, isOrdered bool) variable {
	if isOrdered && c.SampleNumbers != nil {
		return variable{values: c.SampleNumbers, isOrdered: true}
	}
	numbers := map[uint64]float64{0: math.NaN()}
	values := make([]float64, len(c.Sample))
	for i, hash := range c.Sample {
		if _, found := numbers[hash]; !found {
			numbers[hash] = float64(len(numbers))
		}
		values[i] = numbers[hash]
	}
	return variable{values: values}
}

func (v variable) has(record int) bool {
	return record < len(v.values) && !math.IsNaN(v.values[record])
}

// presence returns a variable that is 1 where v has a value, and 0 elsewhere.
func (v variable) presence(records int) variable {
	values := make([]float64, records)
	for r := range values {
		if v.has(r) {
			values[r] = 1
		}
	}
	return variable{values: values}
}
