package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/progress"
	"github.com/weir-ml/weir/workflow"
)

// progressLines is the view of a run for pipes and log files. It prints when steps start and finish, faults and
// recoveries, why steps wait, and an occasional line of progress.
type progressLines struct {
	waits   eventLines
	printed map[string]bool
	meters  meters
	pacers  map[string]*progress.Pacer
}

func newProgressLines(out io.Writer) *progressLines {
	return &progressLines{
		waits:   eventLines{out: out, clock: time.TimeOnly},
		printed: make(map[string]bool), meters: make(meters), pacers: make(map[string]*progress.Pacer),
	}
}

// milestone is a line that is printed once.
type milestone struct {
	// key identifies the milestone across updates of the run.
	key        string
	at         time.Time
	step, text string
}

func (l *progressLines) show(run *weirv1.Run, reports []*weirv1.Progress, leaderless string) {
	now := time.Now()
	for _, m := range milestones(run, now) {
		if !l.printed[m.key] {
			l.printed[m.key] = true
			l.waits.print(m.at, m.step, m.text)
			l.waits.standing(m.step).event = m.text
		}
	}
	for _, step := range run.GetSteps() {
		if step.GetState() != weirv1.StepState_STEP_STATE_RUNNING {
			continue
		}
		text, share := "", 0.0
		if p := reportOf(step, reports); p != nil {
			text, share = progress.Training(p, l.meters.eta(step, p, now)), float64(p.GetVersion())/float64(p.GetTotalVersions())
		} else if children := step.GetChildren(); children.GetLoop() && len(children.GetList()) > 0 {
			text, share = describeChildren(children), float64(finishedChildren(children))/float64(len(children.GetList()))
		}
		if l.pacers[step.GetName()] == nil {
			l.pacers[step.GetName()] = new(progress.Pacer)
		}
		if text != "" && l.pacers[step.GetName()].Due(share, now) {
			l.waits.print(now, step.GetName(), text)
		}
	}
	l.waits.explainAll(run, leaderless, now)
}

// milestones returns the notices of a run, the start and end of each step and the end of the run, oldest first.
func milestones(run *weirv1.Run, now time.Time) []milestone {
	var list []milestone
	for _, n := range progress.Notices(run) {
		key := fmt.Sprint(n.Event.GetIndex(), n.Event.GetKind(), n.Event.GetStep(), n.Event.GetTaskId())
		list = append(list, milestone{key, n.Event.GetTime().AsTime(), n.Event.GetStep(), n.Text})
	}
	add := func(what string, at *timestamppb.Timestamp, step, text string) {
		if at == nil {
			return
		}
		m := milestone{fmt.Sprint(what, step, at.AsTime().UnixNano()), at.AsTime(), step, text}
		if submitted := run.GetSubmittedAt().AsTime(); m.at.Before(submitted) { // A reused step keeps its original times.
			m.at = submitted
		}
		list = append(list, m)
	}
	for _, step := range run.GetSteps() {
		if step.GetReusedFrom() == "" {
			text := "started"
			if step.GetAttempt() > 1 {
				text += fmt.Sprintf(" (attempt %d)", step.GetAttempt())
			}
			add("start ", step.GetStartedAt(), step.GetName(), text)
		}
		add("end ", step.GetEndedAt(), step.GetName(), describeEnd(step, now))
	}
	outcome := "run " + word(run.GetState())
	if run.GetState() == weirv1.RunState_RUN_STATE_CANCELLED {
		outcome = "run was cancelled"
	}
	if run.GetStartedAt() != nil {
		outcome += " after " + formatDuration(span(run.GetStartedAt(), run.GetEndedAt(), now))
	}
	add("end ", run.GetEndedAt(), "", outcome)
	slices.SortStableFunc(list, func(a, b milestone) int { return a.at.Compare(b.at) })
	return list
}

// describeEnd reports how a step finished.
func describeEnd(step *weirv1.Step, now time.Time) string {
	text := word(step.GetState())
	if run, _, reused := strings.Cut(step.GetReusedFrom(), "/"); reused {
		text += " (cached from run " + run + ")"
	} else if step.GetStartedAt() != nil {
		text += " after " + formatDuration(workflow.Worked(step, now))
	}
	detail := step.GetReason()
	if step.GetState() == weirv1.StepState_STEP_STATE_SUCCEEDED {
		if detail = progress.Result(step); len(step.GetChildren().GetList()) > 0 {
			detail = describeChildren(step.GetChildren())
		}
	}
	if detail != "" {
		text += ": " + detail
	}
	return text
}

// meters estimates the remaining time of training jobs, by step name.
type meters map[string]*progress.Meter

func (m meters) eta(step *weirv1.Step, p *weirv1.Progress, now time.Time) time.Duration {
	if m[step.GetName()] == nil {
		m[step.GetName()] = new(progress.Meter)
	}
	return m[step.GetName()].ETA(p, workflow.Worked(step, now), now)
}

// reportOf returns the latest progress report of a running training job, or nil.
func reportOf(step *weirv1.Step, reports []*weirv1.Progress) *weirv1.Progress {
	for _, p := range reports {
		if p.GetStep() == step.GetName() && p.GetTotalVersions() > 0 && step.GetState() == weirv1.StepState_STEP_STATE_RUNNING {
			return p
		}
	}
	return nil
}
