package runs

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/workflow"
)

// candidate holds the runs of a cross-validation that differ only in their fold.
type candidate struct {
	each string // the other loop variables, formatted
	runs []*weirv1.Child
}

// candidatesOf groups the runs of a loop in order of appearance. It returns nil unless the loop is over folds.
func candidatesOf(children *weirv1.Children) (candidates []*candidate) {
	byEach := make(map[string]*candidate)
	for _, child := range children.GetList() {
		others, ok := workflow.CandidateOf(child)
		if !ok {
			return nil
		}
		if byEach[others] == nil {
			byEach[others] = &candidate{each: describeEach(others)}
			candidates = append(candidates, byEach[others])
		}
		c := byEach[others]
		c.runs = append(c.runs, child)
	}
	return candidates
}

// summarize formats the mean and the sample standard deviation of an output, or returns "" if no fold has a number. It
// notes if some folds are missing, because the mean is then not comparable with the means of other candidates.
func (c *candidate) summarize(name string) string {
	var values []float64
	sum := 0.0
	for _, child := range c.runs {
		if x, err := strconv.ParseFloat(child.GetOutputs()[name], 64); err == nil {
			values, sum = append(values, x), sum+x
		}
	}
	if len(values) == 0 {
		return ""
	}
	mean, squares := sum/float64(len(values)), 0.0
	for _, x := range values {
		squares += (x - mean) * (x - mean)
	}
	text := fmt.Sprintf("%.5g", mean)
	if len(values) > 1 {
		text += fmt.Sprintf(" ± %.2g", math.Sqrt(squares/float64(len(values)-1)))
	}
	if len(values) < len(c.runs) {
		text += fmt.Sprintf(" (%d of %d folds)", len(values), len(c.runs))
	}
	return text
}

// printFolds summarizes the numeric outputs of a cross-validation, in one row per candidate.
func printFolds(w io.Writer, step *weirv1.Step) {
	candidates := candidatesOf(step.GetChildren())
	names := slices.DeleteFunc(slices.Clone(step.GetChildren().GetWanted()), func(name string) bool {
		return !slices.ContainsFunc(candidates, func(c *candidate) bool { return c.summarize(name) != "" })
	})
	if len(names) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%s: mean ± standard deviation over the folds\n", step.GetName())
	rows := [][]string{append([]string{"  EACH"}, names...)}
	for _, c := range candidates {
		row := []string{"  " + output.OrDash(c.each)}
		for _, name := range names {
			row = append(row, c.summarize(name))
		}
		rows = append(rows, row)
	}
	_ = output.Table(w, rows)
}
