// Package explain explains a run to users: why it failed or is waiting, its progress, its result, and what to do next. It
// is pure; commands and pages show the same. Start with Explain.
package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// Facts are what Explain goes by. Only Run is needed.
type Facts struct {
	// Run has the reasons for which its steps wait.
	Run      *weirv1.Run
	Progress []*weirv1.Progress
	// Failed is the run in which it went wrong first, and Path the steps that lead there from Run: see Child.
	Failed *weirv1.Run
	Path   []string
	// Lines are the last ones that Speaker wrote, and Guilty is the index of the one that says what was wrong, -1 for none. See Excerpt.
	Lines  []*weirv1.NumberedLine
	Guilty int
	Place  string
	// Earlier is the last run before it that is like this one and has succeeded. Rivals reports whether their metrics can be compared.
	Earlier *weirv1.RunSummary
	Rivals  bool
	Models  []*weirv1.MadeModel
	Now     time.Time
}

// Explain says how a run is. Of a run that has failed it names what went wrong first, and not what fell with it.
func Explain(f Facts) *weirv1.ExplainRunResponse {
	r := &weirv1.ExplainRunResponse{RunId: f.Run.GetId(), Number: f.Run.GetNumber(), State: f.Run.GetState(), ComparedWith: f.Earlier.GetNumber()}
	if f.Run.GetLogged().GetAlone() {
		explainLogged(f, r)
		return r
	}
	switch f.Run.GetState() {
	case weirv1.RunState_RUN_STATE_FAILED:
		if f.Failed == nil {
			f.Failed = f.Run
		}
		r.Cause = f.cause()
		r.Step, r.Sentence = f.tellFailure(r.Cause)
		r.Advice = f.adviseFailed(r.Cause)
	case weirv1.RunState_RUN_STATE_SUCCEEDED:
		r.Outcome = f.outcome()
		r.Sentence = f.tellOutcome(r.Outcome)
		r.Advice = f.adviseSucceeded(r.Outcome)
	case weirv1.RunState_RUN_STATE_CANCELLED:
		r.Sentence = "Cancelled" + f.after()
		r.Advice = []*weirv1.Advice{f.retry("Resume", nil)}
	default:
		r.Waits, r.Headway = f.waits(), f.headway()
		r.Step, r.Sentence = f.tellGoing(r.Waits, r.Headway)
		r.Advice = f.adviseGoing(r.Waits)
	}
	r.Sentence += f.leakWarning()
	return r
}

// after says how long a run has worked.
func (f Facts) after() string {
	if f.Run.GetStartedAt() == nil || f.Run.GetEndedAt() == nil {
		return ""
	}
	return " after " + humanize.Duration(f.Run.EndedAt.AsTime().Sub(f.Run.StartedAt.AsTime()))
}

// Child returns the run that a step of a failed one has started and that failed first, nil if the failure is its own. What went wrong is to
// be looked for there.
func Child(run *weirv1.Run) *weirv1.Child {
	for _, child := range stepNamed(run, run.GetFailure().GetStep()).GetChildren().GetList() {
		if child.GetState() == weirv1.RunState_RUN_STATE_FAILED && child.GetRunId() != "" {
			return child
		}
	}
	return nil
}

func stepNamed(run *weirv1.Run, name string) *weirv1.Step {
	i := slices.IndexFunc(run.GetSteps(), func(s *weirv1.Step) bool { return s.GetName() == name })
	if i < 0 {
		return nil
	}
	return run.GetSteps()[i]
}

// Process names a process of a step as people do: "worker 1".
func Process(role weirv1.Role, index uint32) string {
	name := strings.ToLower(strings.TrimPrefix(role.String(), "ROLE_"))
	if role == weirv1.Role_ROLE_PS {
		name = "server"
	}
	return fmt.Sprintf("%s %d", name, index)
}

// usage writes two sizes in the unit that fits the second one, such as "4.1 of 4.0 GiB".
func usage(used, limit uint64) string {
	value, unit := humanize.BinaryUnit(limit)
	return fmt.Sprintf("%.1f of %.1f %s", float64(used)*value/float64(limit), value, unit)
}

// Size writes a size as settings have it, such as "8GiB".
func Size(size uint64) string {
	value, unit := humanize.BinaryUnit(size)
	if value != float64(int64(value)) { // Settings are exact.
		return fmt.Sprintf("%dB", size)
	}
	return fmt.Sprintf("%d%s", int64(value), unit)
}

// capital begins a sentence.
func capital(text string) string {
	return strings.ToUpper(text[:min(1, len(text))]) + text[min(1, len(text)):]
}

// describeEach writes the value of a loop for people: rate 0.1, units 16.
func describeEach(child *weirv1.Child) string {
	return cmp.Or(strings.Trim(strings.NewReplacer(`"`, "", "{", "", "}", "", ":", " ", ",", ", ").Replace(child.GetEach()), " "), "")
}
