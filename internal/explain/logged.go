package explain

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// explainLogged says how a run is that a program logs. Weir has started no process of it and cannot start one again, so there is no advice.
func explainLogged(f Facts, r *weirv1.ExplainRunResponse) {
	switch f.Run.GetState() {
	case weirv1.RunState_RUN_STATE_SUCCEEDED:
		r.Outcome = f.outcome()
		r.Sentence = f.tellOutcome(r.Outcome)
	case weirv1.RunState_RUN_STATE_FAILED:
		r.Sentence = "The logging program reported a failure" + f.after()
		if f.Run.GetLogged().GetLost() {
			r.Sentence = "No contact with the logging program for a day; it has probably crashed"
		}
		r.Cause = &weirv1.Cause{Kind: other, Message: r.Sentence}
	case weirv1.RunState_RUN_STATE_CANCELLED:
		r.Sentence = "Cancelled" + f.after()
	default:
		r.Sentence = "Running in an external program"
		if started := f.Run.GetStartedAt(); started != nil {
			r.Sentence += " (" + humanize.Duration(f.Now.Sub(started.AsTime())) + " elapsed)"
		}
	}
}
