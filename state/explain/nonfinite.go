package explain

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/inspection"
	"github.com/weir-ml/weir/workflow"
)

// adviseNonFinite suggests a fork that skips the records that made a training step non-finite, or else a lower learning
// rate.
func (f Facts) adviseNonFinite(c *weirv1.Cause, step *weirv1.Step) (list []*weirv1.Advice) {
	at, blamed := inspection.ParseFailure(c.Message)
	var config workflow.TrainConfig
	_ = json.Unmarshal([]byte(step.GetConfig()), &config) // Settings that are stored elsewhere leave their defaults.
	canFork := at > 0 && f.Failed.GetParent() == "" && workflow.TraitsOf(step.GetOperator()).Trains && config.WhyNoFork() == ""
	run := f.Failed.GetNumber()
	if fork := f.Failed.GetFork(); fork.GetInspects() {
		run = fork.GetNumber()
	}
	stepFlag := StepFlag(f.Failed, c.Step)
	switch {
	case len(blamed) > 0 && !canFork:
		return f.adviseResubmit("Correct or remove " + inspection.Name(blamed))
	case len(blamed) > 0:
		var numbers []int
		for _, r := range blamed {
			numbers = append(numbers, r.Record)
		}
		kept := inspection.LastStepWithout(at, blamed)
		body, err := json.Marshal(map[string]any{"fork": map[string]any{"run": fmt.Sprint(run), "step": c.Step, "at": kept, "skip_records": numbers}})
		if err != nil {
			panic("cause: " + err.Error()) // Numbers and strings always marshal.
		}
		return []*weirv1.Advice{{
			Kind: "command", Text: "Continue without " + inspection.Name(blamed),
			Command: fmt.Sprintf("weir run fork %d%s %s", run, stepFlag, inspection.SkipFlags(at, blamed)),
			Request: &weirv1.AdvisedRequest{Method: "POST", Path: "/api/v1/runs", Body: string(body)},
		}}
	case canFork && !strings.Contains(c.Message, inspection.NoRecordToBlame):
		list = append(list, &weirv1.Advice{
			Kind: "command", Text: fmt.Sprintf("Examine the records of step %d", at), Command: fmt.Sprintf("weir run records %d%s --at %d", run, stepFlag, at),
		})
	}
	if rate, ok := rateOf(step); ok {
		lowerRate := json.Number(strconv.FormatFloat(rate/10, 'g', 3, 64))
		owner := &weirv1.Cause{Step: ownerOfSettings(f.Failed, step)}
		list = append(list, f.retryWith(owner, "optimizer.learning_rate", lowerRate, "Retry with a learning rate of "+lowerRate.String()))
	}
	return list
}

// ownerOfSettings returns the name of the step in which the settings of a training step are written. For a refit, that is
// the nearest training step on which it depends.
func ownerOfSettings(run *weirv1.Run, step *weirv1.Step) string {
	if workflow.IsRefit(step) {
		upstream := workflow.Upstream(run.GetSteps(), step.GetName())
		for _, other := range slices.Backward(run.GetSteps()) {
			if upstream[other.Name] && workflow.TraitsOf(other.Operator).BuiltInLoop() && !workflow.IsRefit(other) {
				return other.Name
			}
		}
	}
	return step.GetName()
}

// StepFlag returns the flag with which a command selects a training step, preceded by a space. It returns "" if the run
// has no other training step.
func StepFlag(run *weirv1.Run, name string) string {
	if slices.ContainsFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s.Name != name && workflow.TraitsOf(s.Operator).Trains }) {
		return " --step " + name
	}
	return ""
}
