package workflow

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// StreamingStep returns the step of a run that trains on a stream. name may be empty if there is only one.
func StreamingStep(run *weirv1.Run, name string) (found *weirv1.Step, err error) {
	for _, step := range run.GetSteps() {
		switch {
		case step.Stream == nil || (name != "" && step.Name != name):
		case found != nil:
			return nil, fmt.Errorf("run %d: the steps %s and %s both train on a stream; specify the step", run.Number, found.Name, step.Name)
		default:
			found = step
		}
	}
	switch {
	case found != nil:
		return found, nil
	case !slices.ContainsFunc(run.GetSteps(), follows):
		return nil, fmt.Errorf("run %d: it has no stream; set 'follow: true' in its split", run.GetNumber())
	case name != "" && !slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool { return step.Name == name }):
		return nil, fmt.Errorf("run %d: step %s not found; specify the step that trains on the stream", run.Number, name)
	case RunEnded(run.State):
		return nil, fmt.Errorf("run %d: it finished before it started to train on the stream; see 'weir run show %[1]d'", run.Number)
	}
	return nil, fmt.Errorf("run %d: the job has not started to train on the stream yet; "+
		"try again shortly, or see what it waits for with 'weir run show %[1]d'", run.Number)
}

// MayReadStream reports whether a step trains on a stream, or may do so once it starts.
func MayReadStream(run *weirv1.Run, step *weirv1.Step) bool {
	isStreamSplit := func(s *weirv1.Step) bool { return slices.Contains(step.Needs, s.Name) && follows(s) }
	return step.Stream != nil || (TraitsOf(step.Operator).BuiltInLoop() && slices.ContainsFunc(run.Steps, isStreamSplit))
}

// follows reports whether a step is a split of a growing source. Its result depends on when it runs.
func follows(step *weirv1.Step) bool {
	if !TraitsOf(step.Operator).Splits {
		return false
	}
	config, _ := syntax.DecodeJSON(step.Config) // The compiler wrote it.
	settings, _ := config.(map[string]any)
	return settings["follow"] == true
}

// replayOf returns a stream that has the segments of s, and ends with them.
func replayOf(s *weirv1.Stream) *weirv1.Stream {
	s = proto.CloneOf(s)
	s.Ending, s.Ended, s.CleanLineage = true, true, 0
	s.Losses, s.Spikes, s.ScoredVersion = nil, nil, 0
	return s
}

// checkStreams reports the steps that read a stream but do not train on it.
func checkStreams(section *syntax.Node, p *syntax.Reporter) {
	for _, f := range section.Fields {
		with := f.Value.Get("with")
		name, isTrainingSet := strings.CutSuffix(strings.TrimPrefix(with.Get("data").StringValue(), "${steps."), ".train}")
		split := section.Get(name)
		if follow := split.Get("with").Get("follow"); !isTrainingSet || follow == nil || follow.Text != "true" || !operator.OfStep(split).Splits {
			continue
		}
		if !operator.OfStep(f.Value).BuiltInLoop() {
			p.Report(with.Get("data").At, "data: only a train step can read a stream; use a split without 'follow'")
		}
	}
}
