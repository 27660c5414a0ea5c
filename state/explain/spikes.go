package explain

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/spike"
	"github.com/weir-ml/weir/workflow"
)

// Spikes lists the spikes of a training job, with the command that explains the first. It returns "" if there are none.
func Spikes(run *weirv1.Run, step *weirv1.Step) string {
	spikes := step.GetSpikes()
	if len(spikes) == 0 {
		return ""
	}
	steps := make([]string, len(spikes))
	for i, s := range spikes {
		steps[i] = strconv.FormatUint(s.GetStep(), 10)
		if s.GetSkipped() {
			steps[i] += " (skipped)"
		}
	}
	subject, flag := "loss spikes at steps", ""
	switch len(spikes) {
	case 1:
		subject = "loss spike at step"
	case spike.MaxPerJob:
		subject = "the first loss spikes are at steps"
	}
	if slices.ContainsFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s != step && workflow.TraitsOf(s.GetOperator()).Trains }) {
		flag = " --step " + step.GetName()
	}
	return fmt.Sprintf("%s %s; to see the cause, run 'weir run records %d%s --at %d'",
		subject, strings.Join(steps, ", "), run.GetNumber(), flag, spikes[0].GetStep())
}
