package runs

import (
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/explain"
)

// withoutError returns the run as it should be displayed before PrintExplanation is called. The failed step's reason and
// events end with the same error that the explanation starts with, so the result omits that error from them. run is not
// modified.
func withoutError(run *weirv1.Run) *weirv1.Run {
	message := explain.QuotedError(run)
	if message == "" {
		return run
	}
	trim := func(text string) string {
		if text == message {
			return ""
		}
		return strings.Replace(text, ": "+message, "", 1)
	}
	run = proto.CloneOf(run)
	for _, step := range run.Steps {
		if step.Name == run.Failure.Step {
			step.Reason = trim(step.Reason)
		}
	}
	for _, event := range run.Events {
		if event.Step == run.Failure.Step && event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST {
			event.Message = trim(event.Message)
		}
	}
	return run
}

// explainedWatcher is a Watcher that leaves the error of a failed run to PrintExplanation.
type explainedWatcher struct{ Watcher }

// Show implements Watcher.
func (w explainedWatcher) Show(run *weirv1.Run, reports []*weirv1.Progress, leaderless string) {
	w.Watcher.Show(withoutError(run), reports, leaderless)
}

// excerptLine returns line i of an explanation's log excerpt. The line that contains the error refers to the explanation
// printed above, instead of repeating the error.
func excerptLine(explanation *weirv1.ExplainRunResponse, i int) string {
	cause := explanation.GetCause()
	text := cause.GetLines()[i].GetText()
	isQuoted := cause.GetMessage() != "" && strings.Contains(explanation.GetSentence(), cause.GetMessage())
	if !isQuoted || int32(i) != cause.GetGuilty() {
		return text
	}
	return strings.Replace(text, cause.GetMessage(), "(the error above)", 1)
}
