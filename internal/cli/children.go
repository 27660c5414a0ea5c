package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

// describeChildren says in a few words how far the runs of a step are.
func describeChildren(children *weirv1.Children) string {
	if !children.GetLoop() {
		return fmt.Sprintf("run %d", children.GetList()[0].GetNumber())
	}
	ended, failed := finishedChildren(children), 0
	for _, child := range children.GetList() {
		if child.GetState() == weirv1.RunState_RUN_STATE_FAILED {
			failed++
		}
	}
	text := fmt.Sprintf("%d of %s finished", ended, humanize.Amount(len(children.GetList()), "run"))
	if ended == len(children.GetList()) {
		text = humanize.Amount(ended, "run")
	}
	if failed > 0 {
		text += fmt.Sprintf(", %d failed", failed)
	}
	if early := workflow.EndedEarly(children); early > 0 {
		text += fmt.Sprintf(", %d stopped early", early)
	}
	if best := workflow.BestChild(children); best >= 0 {
		child := children.GetList()[best]
		text += fmt.Sprintf(", best %s %s: run %d", children.GetScore(), roundNumber(child.GetOutputs()[children.GetScore()]), child.GetNumber())
		if child.GetEach() != "" {
			text += " with " + describeEach(child.GetEach())
		}
	}
	return text
}

// finishedChildren counts the child runs that have finished.
func finishedChildren(children *weirv1.Children) (n int) {
	for _, child := range children.GetList() {
		if workflow.RunEnded(child.GetState()) {
			n++
		}
	}
	return n
}

// describeEach writes the value of a loop as "rate 0.1, units 16".
func describeEach(each string) string {
	var values map[string]json.RawMessage
	if json.Unmarshal([]byte(each), &values) != nil {
		return brief(each)
	}
	words := make([]string, 0, len(values))
	for _, name := range slices.Sorted(maps.Keys(values)) {
		words = append(words, name+" "+brief(string(values[name])))
	}
	return strings.Join(words, ", ")
}

// brief keeps a JSON value short enough for a column.
func brief(value string) string {
	const most = 40
	if value = strings.Trim(value, `"`); len(value) > most {
		return strings.ToValidUTF8(value[:most], "") + "…"
	}
	return value
}

// roundNumber keeps the digits of a JSON number that people compare.
func roundNumber(value string) string {
	x, err := strconv.ParseFloat(value, 64)
	if err != nil {
		return value
	}
	return strconv.FormatFloat(x, 'g', 5, 64)
}

// printChildren lists the runs that steps have started, in the order of their values. The chosen one has a mark.
func printChildren(w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		children := step.GetChildren()
		if !children.GetLoop() || len(children.GetList()) == 0 {
			continue
		}
		fmt.Fprintf(w, "\n%s: %s\n", step.GetName(), humanize.Amount(len(children.GetList()), "child run"))
		best := workflow.BestChild(children)
		names := []string{}
		for _, name := range children.GetWanted() {
			if slices.ContainsFunc(children.GetList(), func(c *weirv1.Child) bool { return isBrief(c.GetOutputs()[name]) }) {
				names = append(names, name)
			}
		}
		rows := [][]string{append([]string{"  RUN", "STATE", "EACH"}, names...)}
		for i, child := range children.GetList() {
			mark := "  "
			if i == best {
				mark = "* "
			}
			number := "-"
			if child.GetNumber() > 0 {
				number = strconv.FormatUint(child.GetNumber(), 10)
			}
			row := []string{mark + number, word(child.GetState()), describeEach(child.GetEach())}
			for _, name := range names {
				row = append(row, roundNumber(brief(child.GetOutputs()[name])))
			}
			if child.GetReason() != "" {
				row = append(row, oneLine(child.GetReason()))
			}
			rows = append(rows, row)
		}
		// The writer's error comes back from the last print of the caller.
		_ = table(w, rows)
	}
}

// isBrief reports whether a value is fit for a table: data sets, models and lists are not.
func isBrief(value string) bool {
	return value != "" && !strings.HasPrefix(value, "{") && !strings.HasPrefix(value, "[")
}
