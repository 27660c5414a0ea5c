// Package timeline computes a run's timeline: when each step waited and ran, which attempts were wasted, and what took
// longest. It is pure. Start with Of.
package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// The values of Span.What. Rested is the time between the end of a run and its retry.
const (
	Waited = "waited"
	Worked = "worked"
	Rested = "rested"
)

// The values of Mark.What.
const (
	Lost       = "lost"
	Checkpoint = "checkpoint"
)

// Of builds a run's timeline from its events. A run keeps only its last thousand events, so missing start times are
// taken from its steps.
func Of(run *weirv1.Run, now time.Time) *weirv1.ShowTimesResponse {
	tb := builder{steps: make(map[string]*weirv1.StepTimes), preempted: make(map[string]bool)}
	for _, event := range run.GetEvents() {
		tb.add(event)
	}
	times := &weirv1.ShowTimesResponse{Rests: tb.idleSpans, End: run.GetEndedAt()}
	for _, step := range run.GetSteps() {
		stepTimes := tb.steps[step.GetName()]
		if stepTimes == nil {
			stepTimes = &weirv1.StepTimes{Step: step.GetName()}
		}
		fillFromStep(stepTimes, step)
		if len(stepTimes.Spans) > 0 {
			times.Steps = append(times.Steps, stepTimes)
		}
	}
	slices.SortStableFunc(times.Steps, func(a, b *weirv1.StepTimes) int { return compare(a.Spans[0].Begin, b.Spans[0].Begin) })
	if len(times.Steps) > 0 {
		times.Begin = times.Steps[0].Spans[0].Begin
	}
	if !workflow.RunEnded(run.GetState()) {
		times.End = timestamppb.New(now)
	}
	times.Summary = summarize(times)
	return times
}

func compare(a, b *timestamppb.Timestamp) int { return a.AsTime().Compare(b.AsTime()) }

// builder converts chronologically ordered events to spans.
type builder struct {
	steps     map[string]*weirv1.StepTimes
	idleSpans []*weirv1.Span
	endedAt   *timestamppb.Timestamp // when the run ended, unless it has resumed since
	// preempted marks the steps that are being preempted. When they are requeued, their attempt continues.
	preempted map[string]bool
}

func (b *builder) add(event *weirv1.Event) {
	if event.GetStep() == "" {
		if event.GetKind() != weirv1.EventKind_EVENT_KIND_RUN {
			return
		}
		if b.endedAt != nil {
			b.idleSpans = append(b.idleSpans, &weirv1.Span{What: Rested, Begin: b.endedAt, End: event.GetTime()})
		}
		b.endedAt = nil
		if args := wording.RunState.Find(event.GetMessage()); args == nil || args[0] != "RUNNING" {
			b.endedAt = event.GetTime()
		}
		return
	}
	step := b.steps[event.GetStep()]
	if step == nil {
		step = &weirv1.StepTimes{Step: event.GetStep()}
		b.steps[step.Step] = step
	}
	switch event.GetKind() {
	case weirv1.EventKind_EVENT_KIND_TASK_STARTED:
		if id, err := taskid.Parse(event.GetTaskId()); err == nil && len(step.Spans) > 0 {
			step.Spans[len(step.Spans)-1].Attempt = id.Attempt
		}
	case weirv1.EventKind_EVENT_KIND_TASK_LOST:
		step.Marks = append(step.Marks, &weirv1.Mark{Time: event.Time, What: Lost, Text: event.Message})
	case weirv1.EventKind_EVENT_KIND_CHECKPOINT:
		step.Marks = append(step.Marks, &weirv1.Mark{Time: event.Time, What: Checkpoint, Text: event.Message, Version: event.Version})
	case weirv1.EventKind_EVENT_KIND_PREEMPTED:
		b.preempted[step.Step] = b.preempted[step.Step] || event.GetTaskId() == ""
	case weirv1.EventKind_EVENT_KIND_STEP:
		if state, reason, ok := wording.StepChange(event); ok {
			advance(step, state, reason, event.Time, b.preempted[step.Step])
			delete(b.preempted, step.Step)
		}
	}
}

// advance closes the step's open span and starts the next one.
func advance(step *weirv1.StepTimes, to weirv1.StepState, reason string, at *timestamppb.Timestamp, preempted bool) {
	attempt := uint32(1)
	if n := len(step.Spans); n > 0 {
		last := step.Spans[n-1]
		attempt = last.Attempt
		if last.End == nil {
			last.End = at
			if last.What == Worked {
				last.Result, last.Reason = result(to), reason
			}
		}
		if last.What == Worked && to == weirv1.StepState_STEP_STATE_QUEUED {
			if preempted {
				last.Result = "preempted"
			} else {
				attempt++
			}
		}
	}
	switch to {
	case weirv1.StepState_STEP_STATE_QUEUED:
		step.Spans = append(step.Spans, &weirv1.Span{What: Waited, Attempt: attempt, Begin: at})
	case weirv1.StepState_STEP_STATE_RUNNING:
		step.Spans = append(step.Spans, &weirv1.Span{What: Worked, Attempt: attempt, Begin: at})
	}
}

// result returns the result of an attempt that moved its step to the given state. A requeued step has failed.
func result(to weirv1.StepState) string {
	if to == weirv1.StepState_STEP_STATE_QUEUED {
		to = weirv1.StepState_STEP_STATE_FAILED
	}
	return strings.ToLower(strings.TrimPrefix(to.String(), "STEP_STATE_"))
}

// fillFromStep reconstructs the spans of the last attempt from the step, if its events were dropped.
func fillFromStep(stepTimes *weirv1.StepTimes, step *weirv1.Step) {
	if step.GetStartedAt() == nil || slices.ContainsFunc(stepTimes.Spans, func(s *weirv1.Span) bool { return s.What == Worked }) {
		return
	}
	work := &weirv1.Span{What: Worked, Attempt: max(step.GetAttempt(), 1), Begin: step.GetStartedAt(), End: step.GetEndedAt()}
	if work.End != nil {
		work.Result, work.Reason = result(step.GetState()), step.GetReason()
	}
	stepTimes.Spans = []*weirv1.Span{work}
	if queued := step.GetQueuedAt(); queued != nil && compare(queued, work.Begin) < 0 {
		stepTimes.Spans = []*weirv1.Span{{What: Waited, Attempt: work.Attempt, Begin: queued, End: work.Begin}, work}
	}
}

// summarize describes where a run's time went. Steps run concurrently, so each instant counts once: as useful work if
// any step did some, otherwise as a failed attempt, and otherwise as waiting.
func summarize(times *weirv1.ShowTimesResponse) string {
	if times.Begin == nil || times.End == nil {
		return ""
	}
	var worked, wasted, waited []interval
	longest, name := time.Duration(0), ""
	for _, step := range times.Steps {
		elapsed := time.Duration(0)
		for i, span := range step.Spans {
			part := interval{span.Begin.AsTime(), times.End.AsTime()}
			if span.End != nil {
				part.end = span.End.AsTime()
			}
			repeated := slices.ContainsFunc(step.Spans[i+1:], func(later *weirv1.Span) bool { return later.What == Worked })
			switch {
			case span.What == Waited:
				waited = append(waited, part)
				continue
			case repeated && span.Result == "failed":
				wasted = append(wasted, part)
			default:
				worked = append(worked, part)
			}
			elapsed += part.end.Sub(part.begin)
		}
		if elapsed > longest {
			longest, name = elapsed, step.Step
		}
	}
	useful := unionLength(worked)
	repeated := unionLength(slices.Concat(worked, wasted)) - useful
	idle := unionLength(slices.Concat(worked, wasted, waited)) - useful - repeated
	total := useful + repeated + idle
	if longest == 0 {
		if idle == 0 {
			return ""
		}
		return humanize.Duration(idle) + " of waiting so far"
	}
	text := humanize.Duration(total) + " in total"
	if len(times.Steps) > 1 {
		text += fmt.Sprintf(", of which %s took %s", name, humanize.Duration(longest))
	}
	for _, part := range []struct {
		duration time.Duration
		text     string
	}{{repeated, "in failed attempts"}, {idle, "waiting"}} {
		if part.duration*20 >= total && part.duration >= time.Second { // Omit negligible parts.
			text += fmt.Sprintf("; %s %s", humanize.Duration(part.duration), part.text)
		}
	}
	return text
}

type interval struct{ begin, end time.Time }

// unionLength returns the total length of the union of intervals.
func unionLength(intervals []interval) (sum time.Duration) {
	slices.SortFunc(intervals, func(a, b interval) int { return cmp.Or(a.begin.Compare(b.begin), a.end.Compare(b.end)) })
	var coveredUntil time.Time
	for _, i := range intervals {
		if i.begin.Before(coveredUntil) {
			i.begin = coveredUntil
		}
		if i.end.After(i.begin) {
			sum, coveredUntil = sum+i.end.Sub(i.begin), i.end
		}
	}
	return sum
}
