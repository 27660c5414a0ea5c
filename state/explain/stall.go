package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow/wording"
)

// isStall reports whether Weir ended a task because its command had stalled.
func isStall(task *weirv1.Task) bool {
	return task.GetExit().GetCode() == 0 && wording.Stalled.In(task.GetExit().GetMessage())
}

// diagnoseStall completes the cause of a stall with the place of each rank, which the step's notes have. No log line is
// at fault, and the blamed task may be a launcher of several ranks.
func diagnoseStall(c *weirv1.Cause, step *weirv1.Step) {
	c.Guilty, c.Place, c.Process = -1, "", "the command"
	for _, note := range slices.Backward(step.GetNotes()) {
		if strings.HasPrefix(note, c.Message) {
			c.Message = note
			break
		}
	}
	for _, code := range []*wording.Code{wording.RankDiffers, wording.RankStopped} {
		if args := code.Find(c.Message); args != nil {
			c.Process = "rank " + args[1]
		}
	}
}

// adviseStalled is adviseFailed for a command that has stalled.
func (f Facts) adviseStalled(c *weirv1.Cause, retry *weirv1.Advice) []*weirv1.Advice {
	number, step := f.Run.GetNumber(), f.Run.GetFailure().GetStep()
	list := []*weirv1.Advice{{Kind: "log", Text: "Open the log", Command: fmt.Sprintf("weir run logs %d --step %s", number, step), Step: step}}
	if f.Run.GetParent() == "" {
		list = append(list, f.adviseResubmit("Fix what blocks "+c.Process+", or raise 'stall',")...)
	}
	return append(list, retry)
}

// TrainingStall returns for how long a training job has been stalled and what it waits for, such as "stalled for 42 s:
// waiting for worker 1 on n2, which does not respond". It returns "" if the step is not stalled.
func TrainingStall(step *weirv1.Step, now time.Time) string {
	stall := step.GetTrainingStall()
	if stall == nil {
		return ""
	}
	return fmt.Sprintf("stalled for %s: %s", humanize.Duration(max(now.Sub(stall.GetSince().AsTime()), time.Second).Round(time.Second)), stall.GetReason())
}
