// Package timeline computes a run's timeline: when each step waited and ran, which attempts were wasted, and what took
// longest. It is pure. Start with Of.
package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

// What a span has in its field of that name.
const (
	Waited = "waited"
	Worked = "worked"
	Rested = "rested"
)

// What a mark has in its field of that name.
const (
	Lost       = "lost"
	Checkpoint = "checkpoint"
)

// Of reads the events of a run. Of a long one they are only the last thousand: then its steps say when they began.
func Of(run *weirv1.Run, now time.Time) *weirv1.ShowTimesResponse {
	r := reader{steps: make(map[string]*weirv1.StepTimes), preempted: make(map[string]bool)}
	for _, event := range run.GetEvents() {
		r.take(event)
	}
	times := &weirv1.ShowTimesResponse{Rests: r.rests, End: run.GetEndedAt()}
	for _, step := range run.GetSteps() {
		told := r.steps[step.GetName()]
		if told == nil {
			told = &weirv1.StepTimes{Step: step.GetName()}
		}
		complete(told, step)
		if len(told.Spans) > 0 {
			times.Steps = append(times.Steps, told)
		}
	}
	slices.SortStableFunc(times.Steps, func(a, b *weirv1.StepTimes) int { return compare(a.Spans[0].Begin, b.Spans[0].Begin) })
	if len(times.Steps) > 0 {
		times.Begin = times.Steps[0].Spans[0].Begin
	}
	if !workflow.RunEnded(run.GetState()) {
		times.End = timestamppb.New(now)
	}
	times.Summary = summarise(times)
	return times
}

func compare(a, b *timestamppb.Timestamp) int { return a.AsTime().Compare(b.AsTime()) }

// reader makes spans of events, which come in the order of time.
type reader struct {
	steps map[string]*weirv1.StepTimes
	rests []*weirv1.Span
	over  *timestamppb.Timestamp // when the run ended, if nothing has come since
	// preempted are the steps that give their room back: when they are queued next, their try goes on.
	preempted map[string]bool
}

func (r *reader) take(event *weirv1.Event) {
	if event.GetStep() == "" {
		if event.GetKind() != weirv1.EventKind_EVENT_KIND_RUN {
			return
		}
		if r.over != nil {
			r.rests = append(r.rests, &weirv1.Span{What: Rested, Begin: r.over, End: event.GetTime()})
		}
		r.over = nil
		if !strings.HasSuffix(event.GetMessage(), " is running") {
			r.over = event.GetTime()
		}
		return
	}
	step := r.steps[event.GetStep()]
	if step == nil {
		step = &weirv1.StepTimes{Step: event.GetStep()}
		r.steps[step.Step] = step
	}
	switch event.GetKind() {
	case weirv1.EventKind_EVENT_KIND_TASK_STARTED:
		if id, err := state.ParseTaskID(event.GetTaskId()); err == nil && len(step.Spans) > 0 {
			step.Spans[len(step.Spans)-1].Attempt = id.Attempt
		}
	case weirv1.EventKind_EVENT_KIND_TASK_LOST:
		step.Marks = append(step.Marks, &weirv1.Mark{Time: event.Time, What: Lost, Text: event.Message})
	case weirv1.EventKind_EVENT_KIND_CHECKPOINT:
		step.Marks = append(step.Marks, &weirv1.Mark{Time: event.Time, What: Checkpoint, Text: event.Message, Version: event.Version})
	case weirv1.EventKind_EVENT_KIND_PREEMPTED:
		r.preempted[step.Step] = r.preempted[step.Step] || event.GetTaskId() == ""
	case weirv1.EventKind_EVENT_KIND_STEP:
		if state, reason, ok := state.Told(event); ok {
			advance(step, state, reason, event.Time, r.preempted[step.Step])
			delete(r.preempted, step.Step)
		}
	}
}

// advance ends the span that goes on, and begins the next one.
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

// result says how a try ended whose step came to a state. One that is queued again has failed.
func result(to weirv1.StepState) string {
	if to == weirv1.StepState_STEP_STATE_QUEUED {
		to = weirv1.StepState_STEP_STATE_FAILED
	}
	return strings.ToLower(strings.TrimPrefix(to.String(), "STEP_STATE_"))
}

// complete adds what the events do not tell any more: the beginning of the last try.
func complete(told *weirv1.StepTimes, step *weirv1.Step) {
	if step.GetStartedAt() == nil || slices.ContainsFunc(told.Spans, func(s *weirv1.Span) bool { return s.What == Worked }) {
		return
	}
	work := &weirv1.Span{What: Worked, Attempt: max(step.GetAttempt(), 1), Begin: step.GetStartedAt(), End: step.GetEndedAt()}
	if work.End != nil {
		work.Result, work.Reason = result(step.GetState()), step.GetReason()
	}
	told.Spans = []*weirv1.Span{work}
	if queued := step.GetQueuedAt(); queued != nil && compare(queued, work.Begin) < 0 {
		told.Spans = []*weirv1.Span{{What: Waited, Attempt: work.Attempt, Begin: queued, End: work.Begin}, work}
	}
}

// summarise says what took how long. Steps work side by side, so each moment counts once: as work if any step did some that was not in vain.
func summarise(times *weirv1.ShowTimesResponse) string {
	if times.Begin == nil || times.End == nil {
		return ""
	}
	var worked, vain, waited []interval
	longest, name := time.Duration(0), ""
	for _, step := range times.Steps {
		took := time.Duration(0)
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
				vain = append(vain, part)
			default:
				worked = append(worked, part)
			}
			took += part.end.Sub(part.begin)
		}
		if took > longest {
			longest, name = took, step.Step
		}
	}
	useful := length(worked)
	repeated := length(slices.Concat(worked, vain)) - useful
	idle := length(slices.Concat(worked, vain, waited)) - useful - repeated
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
		took time.Duration
		text string
	}{{repeated, "in failed attempts"}, {idle, "waiting"}} {
		if part.took*20 >= total && part.took >= time.Second { // Less is not worth a word.
			text += fmt.Sprintf("; %s %s", humanize.Duration(part.took), part.text)
		}
	}
	return text
}

type interval struct{ begin, end time.Time }

// length returns how long at least one of the intervals lasted.
func length(intervals []interval) (sum time.Duration) {
	slices.SortFunc(intervals, func(a, b interval) int { return cmp.Or(a.begin.Compare(b.begin), a.end.Compare(b.end)) })
	var until time.Time
	for _, i := range intervals {
		if i.begin.Before(until) {
			i.begin = until
		}
		if i.end.After(i.begin) {
			sum, until = sum+i.end.Sub(i.begin), i.end
		}
	}
	return sum
}
