package runs

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

// describeChildren summarizes the progress of a step's child runs.
func describeChildren(children *weirv1.Children) string {
	if loops.IsLarge(children) {
		return describeLargeLoop(children)
	}
	if !children.GetLoop() {
		return fmt.Sprintf("run %d", children.GetList()[0].GetNumber())
	}
	finished, failed := loops.Count(children).Finished(), 0
	for _, child := range children.GetList() {
		if child.GetState() == weirv1.RunState_RUN_STATE_FAILED {
			failed++
		}
	}
	text := fmt.Sprintf("%d of %s finished", finished, humanize.Amount(len(children.GetList()), "run"))
	if finished == len(children.GetList()) {
		text = humanize.Amount(finished, "run")
	}
	if failed > 0 {
		text += fmt.Sprintf(", %d failed", failed)
	}
	text += describePruning(children)
	if numStoppedEarly := workflow.EndedEarly(children); numStoppedEarly > 0 {
		text += fmt.Sprintf(", %d stopped early", numStoppedEarly)
	}
	if best := workflow.BestChild(children); best >= 0 {
		text += ", " + describeBest(children, children.GetList()[best])
	}
	return text
}

// describeBest names the winner of a sweep and its score.
func describeBest(children *weirv1.Children, best *weirv1.Child) string {
	score := roundNumber(workflow.CandidateOutput(children, best, children.GetScore()))
	if best.GetCandidate() > 0 {
		each, _ := workflow.CandidateOf(best)
		return strings.TrimSuffix(fmt.Sprintf("best mean %s %s with %s", children.GetScore(), score, describeEach(each)), " with ")
	}
	text := fmt.Sprintf("best %s %s: run %d", children.GetScore(), score, best.GetNumber())
	if best.GetEach() != "" {
		text += " with " + describeEach(best.GetEach())
	}
	return text
}

// describeEach formats the value of a loop iteration, as in "rate 0.1, units 16".
func describeEach(each string) string {
	var values map[string]json.RawMessage
	if json.Unmarshal([]byte(each), &values) != nil {
		return output.ShortJSON(each)
	}
	words := make([]string, 0, len(values))
	for _, name := range slices.Sorted(maps.Keys(values)) {
		words = append(words, name+" "+output.ShortJSON(string(values[name])))
	}
	return strings.Join(words, ", ")
}

// roundNumber rounds a JSON number to five significant digits. Other values are returned unchanged.
func roundNumber(value string) string {
	x, err := strconv.ParseFloat(value, 64)
	if err != nil {
		return value
	}
	return strconv.FormatFloat(x, 'g', 5, 64)
}

// isScalar reports whether a JSON value fits in a table cell. Objects, such as datasets and models, and lists do not.
func isScalar(value string) bool {
	return value != "" && !strings.HasPrefix(value, "{") && !strings.HasPrefix(value, "[")
}
