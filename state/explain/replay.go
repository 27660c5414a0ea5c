package explain

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// VerifiedSteps reports how many of the training steps that a job has repeated matched their records. It returns "" if none did.
func VerifiedSteps(step *weirv1.Step) string {
	count := int(step.GetReplay().GetVerifiedSteps())
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("%s verified against the recorded losses", humanize.Amount(count, "repeated step"))
}

// ReplayWarning describes why a step is not exact, or the first repeated training step that did not match its record. It
// returns "" if neither applies.
func ReplayWarning(step *weirv1.Step) string {
	if mark := step.GetNotExact(); mark != nil {
		return "not exact: " + mark.GetMessage()
	}
	difference := step.GetReplay().GetDifference()
	if difference == nil {
		return ""
	}
	if step.GetReproducible() {
		return "the result is not that of an uninterrupted run: it " + difference.GetMessage()
	}
	return "the replay differs from its record: " + difference.GetMessage()
}

// StartOf names the start of a reproducible command that a verdict is about.
func StartOf(verdict *weirv1.JournalFinding) string {
	if verdict.GetAttempt() > 1 {
		return fmt.Sprintf("attempt %d, start %d", verdict.GetAttempt(), verdict.GetIncarnation())
	}
	return fmt.Sprintf("start %d", verdict.GetIncarnation())
}
