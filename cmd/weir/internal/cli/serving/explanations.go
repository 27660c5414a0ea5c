package serving

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/serve/sample"
)

// maxShownContributions limits the columns per record in text output.
const maxShownContributions = 5

// explanation holds the SHAP values of one prediction; see weirv1.PredictionExplanation.
type explanation struct {
	Class         string             `json:"class,omitempty"`
	Bias          float64            `json:"bias"`
	Contributions map[string]float64 `json:"contributions"`
	// summary lists the largest contributions.
	summary string
}

func (p *Predictions) addExplanations(all *sample.Explanation) {
	for record := range p.records() {
		label := ""
		if p.Labels != nil {
			label = p.Labels[record]
		}
		found := all.Of(record, label)
		e := explanation{Class: found.Class, Bias: found.Bias, Contributions: make(map[string]float64)}
		var largest []string
		for i, c := range found.Contributions {
			e.Contributions[c.Column] += c.Value
			if i < maxShownContributions && c.Value != 0 {
				largest = append(largest, fmt.Sprintf("%s %+.3g", output.OneLine(c.Column), c.Value))
			}
		}
		e.summary = strings.Join(largest, ", ")
		p.Explanations = append(p.Explanations, e)
	}
}

// printExplained writes each prediction with its largest contributions.
func (w *predictionWriter) printExplained(p *Predictions, isFirst bool) error {
	var rows [][]string
	if isFirst && p.Labels != nil {
		rows = append(rows, []string{"LABEL", "PROBABILITY", "SCORE OF", "BIAS", "CONTRIBUTIONS"})
	} else if isFirst {
		rows = append(rows, []string{"PREDICTION", "BIAS", "CONTRIBUTIONS"})
	}
	for i, e := range p.Explanations {
		row := []string{"-"} // The outputs are neither a class nor a number.
		if p.Labels != nil {
			row = []string{output.OneLine(p.Labels[i]), fmt.Sprintf("%.4f", p.Probabilities[i]), output.OneLine(e.Class)}
		} else if p.Predictions != nil {
			row[0] = strconv.FormatFloat(float64(p.Predictions[i]), 'g', -1, 32)
		}
		rows = append(rows, append(row, fmt.Sprintf("%.4g", e.Bias), e.summary))
	}
	return output.Table(w.out, rows)
}
