package explain

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// explainLogged explains a run that an external program logs through the MLflow API. Weir cannot restart such a run, so
// there is no advice.
func explainLogged(f Facts, r *weirv1.ExplainRunResponse) {
	switch f.Run.GetState() {
	case weirv1.RunState_RUN_STATE_SUCCEEDED:
		r.Outcome = f.outcome()
		r.Sentence = f.describeOutcome(r.Outcome)
	case weirv1.RunState_RUN_STATE_FAILED:
		r.Sentence = "The logging program reported a failure" + f.durationSuffix()
		if f.Run.GetLogged().GetLost() {
			r.Sentence = "No contact with the logging program for a day; it has probably crashed"
		}
		r.Cause = &weirv1.Cause{Kind: kindOther, Message: r.Sentence}
	case weirv1.RunState_RUN_STATE_CANCELLED:
		r.Sentence = "Cancelled" + f.durationSuffix()
	default:
		r.Sentence = "Running in an external program"
		if started := f.Run.GetStartedAt(); started != nil {
			r.Sentence += " (" + humanize.Duration(f.Now.Sub(started.AsTime())) + " elapsed)"
		}
	}
}
