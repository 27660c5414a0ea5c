package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/explain"
)

const (
	// A reason is told when it has stood for reasonStands: most are gone by then. A step whose reason changes is told of again after
	// reasonRepeats.
	reasonStands  = time.Second
	reasonRepeats = 10 * time.Second
	// A training may have ten checkpoints a second. One line in checkpointsPause says that there are some.
	checkpointsPause = 5 * time.Second
)

// eventLines prints every event once, and why a step does not get on.
type eventLines struct {
	out io.Writer
	// clock is the layout of timestamps; the default has milliseconds.
	clock string
	last  uint64
	// reasons are those that stand now, by step; "" has why no coordinator leads.
	reasons map[string]*standing
	// checkpoints has the version of the last one and when one was told of, by step.
	checkpoints map[string]*weirv1.Event
	// leaks has the steps whose memory leak has been reported.
	leaks []string
}

// standing is a reason and what was told of it.
type standing struct {
	text       string
	since      time.Time
	told       string
	lastToldAt time.Time
	event      string // the last one of this step, which may have said it already
}

// again reports whether an event says no more than another one did a moment ago.
func (l *eventLines) again(event *weirv1.Event) bool {
	if event.GetKind() != weirv1.EventKind_EVENT_KIND_CHECKPOINT {
		return false
	}
	if l.checkpoints == nil {
		l.checkpoints = make(map[string]*weirv1.Event)
	}
	last := l.checkpoints[event.GetStep()]
	if last == nil || event.GetVersion() <= last.GetVersion() || // That is one which was damaged.
		event.GetTime().AsTime().Sub(last.GetTime().AsTime()) >= checkpointsPause {
		l.checkpoints[event.GetStep()] = event
		return false
	}
	l.checkpoints[event.GetStep()] = &weirv1.Event{Time: last.GetTime(), Version: event.GetVersion()}
	return true
}

func (l *eventLines) show(run *weirv1.Run, _ []*weirv1.Progress, leaderless string) {
	for _, event := range run.GetEvents() {
		if event.GetIndex() <= l.last || l.again(event) {
			continue
		}
		// Messages about a step as a whole begin with its name, which is there already.
		l.print(event.GetTime().AsTime(), event.GetStep(), strings.TrimPrefix(event.GetMessage(), event.GetStep()+" "))
		l.standing(event.GetStep()).event = event.GetMessage()
	}
	if events := run.GetEvents(); len(events) > 0 {
		l.last = events[len(events)-1].GetIndex()
	}
	l.explainAll(run, leaderless, time.Now())
}

// explainAll reports why steps wait, memory leaks, and the lack of a leader.
func (l *eventLines) explainAll(run *weirv1.Run, leaderless string, now time.Time) {
	for _, step := range run.GetSteps() {
		l.explain(step.GetName(), waitsFor(step), now, reasonStands)
		if leak := explain.Leak(run, step); leak != "" && !slices.Contains(l.leaks, step.GetName()) {
			l.leaks = append(l.leaks, step.GetName())
			fmt.Fprintf(l.out, "warning: %s: %s\n", step.GetName(), leak)
		}
	}
	l.explain("", leaderless, now, 0)
}

// waitsFor says why a step that should get on does not; it is empty if it does.
func waitsFor(step *weirv1.Step) string {
	switch step.GetState() {
	case weirv1.StepState_STEP_STATE_QUEUED, weirv1.StepState_STEP_STATE_RUNNING:
		return step.GetReason()
	}
	return ""
}

func (l *eventLines) standing(step string) *standing {
	if l.reasons == nil {
		l.reasons = make(map[string]*standing)
	}
	if l.reasons[step] == nil {
		l.reasons[step] = new(standing)
	}
	return l.reasons[step]
}

// explain tells a reason that has stood for so long.
func (l *eventLines) explain(step, reason string, now time.Time, after time.Duration) {
	s := l.standing(step)
	if reason == "" || strings.HasSuffix(s.event, reason) {
		*s = standing{event: s.event}
		return
	}
	if s.text == "" {
		s.since = now
	}
	s.text = reason
	if now.Sub(s.since) < after || reason == s.told || s.told != "" && now.Sub(s.lastToldAt) < reasonRepeats {
		return
	}
	s.told, s.lastToldAt = reason, now
	if step != "" {
		reason = "waiting: " + reason
	}
	l.print(now, step, reason)
}

// print writes a line about a step, or about the whole run if step is empty.
func (l *eventLines) print(at time.Time, step, text string) {
	if step != "" {
		text = fmt.Sprintf("%-10s %s", step, text)
	}
	fmt.Fprintf(l.out, "%s  %s\n", at.Local().Format(cmp.Or(l.clock, "15:04:05.000")), text)
}
