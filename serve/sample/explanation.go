package sample

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Explanation holds the SHAP values of a response.
type Explanation struct {
	columns, classes    []string
	contributions, bias []float64
}

// ParseExplanation returns the explanation in a successful response, or nil if there is none. The explanation consists of
// the response's last two outputs.
func ParseExplanation(body []byte) (*Explanation, error) {
	var a inferResponse
	if err := json.Unmarshal(body, &a); err != nil {
		return nil, fmt.Errorf("invalid gateway response: %w", err)
	}
	return a.takeExplanation()
}

var errExplanation = errors.New("invalid gateway response: the explanation does not match its columns and records")

// takeExplanation removes the outputs of the explanation from a response. It returns the explanation, or nil if there is
// none.
func (a *inferResponse) takeExplanation() (*Explanation, error) {
	if a.Parameters.ExplainedColumns == "" {
		return nil, nil
	}
	e, first := new(Explanation), len(a.Outputs)-2
	if first < 1 || len(a.Outputs[0].Shape) == 0 || json.Unmarshal([]byte(a.Parameters.ExplainedColumns), &e.columns) != nil ||
		json.Unmarshal([]byte(cmp.Or(a.Parameters.ExplainedClasses, "[]")), &e.classes) != nil {
		return nil, errExplanation
	}
	for i, values := range []*[]float64{&e.contributions, &e.bias} {
		*values = make([]float64, len(a.Outputs[first+i].Data))
		for j, value := range a.Outputs[first+i].Data {
			if json.Unmarshal(value, &(*values)[j]) != nil {
				return nil, errExplanation
			}
		}
	}
	if len(e.bias) != int(a.Outputs[0].Shape[0])*max(len(e.classes), 1) || len(e.contributions) != len(e.bias)*len(e.columns) {
		return nil, errExplanation
	}
	a.Outputs = a.Outputs[:first]
	return e, nil
}

// Of returns the explanation of one record. If the model has a score for each class, it explains the score of the class
// named by label.
func (e *Explanation) Of(record int, label string) *weirv1.PredictionExplanation {
	result, score := new(weirv1.PredictionExplanation), record
	if len(e.classes) > 0 {
		class := max(slices.Index(e.classes, label), 0)
		result.Class, score = e.classes[class], record*len(e.classes)+class
	}
	result.Bias = e.bias[score]
	for i, column := range e.columns {
		result.Contributions = append(result.Contributions, &weirv1.ColumnContribution{Column: column, Value: e.contributions[score*len(e.columns)+i]})
	}
	slices.SortStableFunc(result.Contributions, func(a, b *weirv1.ColumnContribution) int { return cmp.Compare(math.Abs(b.Value), math.Abs(a.Value)) })
	return result
}
