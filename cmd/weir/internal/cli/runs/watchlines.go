package runs

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/progress"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

const (
	// A wait reason is printed only after it has lasted for reasonDelay, because most are transient. A changed reason
	// for the same step is printed at most once per reasonRepeatInterval.
	reasonDelay          = time.Second
	reasonRepeatInterval = 10 * time.Second
	// checkpointReportInterval rate-limits checkpoint lines, since a job may write ten checkpoints a second.
	checkpointReportInterval = 5 * time.Second
)

// eventWatcher prints every event once, and the reasons why steps are blocked.
type eventWatcher struct {
	out io.Writer
	// timeLayout is the layout of timestamps; the default has milliseconds.
	timeLayout string
	last       uint64
	// reasons holds the current wait reason by step. The key "" holds the reason for having no leader.
	reasons map[string]*waitReason
	// checkpoints holds, by step, the version of the latest checkpoint and the time of the last one that was printed.
	checkpoints map[string]*weirv1.Event
	// leaks has the steps whose memory leak has been reported.
	leaks []string
	// stalls holds the last stall that was printed, by step.
	stalls map[string]printedStall
}

type printedStall struct {
	reason string
	at     time.Time
}

// waitReason tracks a step's current wait reason and when it was last printed.
type waitReason struct {
	text        string
	since       time.Time
	lastPrinted string
	printedAt   time.Time
	event       string // the step's last event, which may already state the reason
}

// throttleCheckpoint reports whether event is a checkpoint that should be skipped because another was printed recently.
func (w *eventWatcher) throttleCheckpoint(event *weirv1.Event) bool {
	if event.GetKind() != weirv1.EventKind_EVENT_KIND_CHECKPOINT {
		return false
	}
	if w.checkpoints == nil {
		w.checkpoints = make(map[string]*weirv1.Event)
	}
	last := w.checkpoints[event.GetStep()]
	if last == nil || event.GetVersion() <= last.GetVersion() || // a fallback from a damaged checkpoint
		event.GetTime().AsTime().Sub(last.GetTime().AsTime()) >= checkpointReportInterval {
		w.checkpoints[event.GetStep()] = event
		return false
	}
	w.checkpoints[event.GetStep()] = &weirv1.Event{Time: last.GetTime(), Version: event.GetVersion()}
	return true
}

// Show implements Watcher.
func (w *eventWatcher) Show(run *weirv1.Run, _ []*weirv1.Progress, leaderless string) {
	for _, event := range run.GetEvents() {
		if event.GetIndex() <= w.last || w.throttleCheckpoint(event) {
			continue
		}
		// Step messages begin with the step's name, which print adds anyway.
		w.print(event.GetTime().AsTime(), event.GetStep(), strings.TrimPrefix(event.GetMessage(), event.GetStep()+" "))
		w.waitReason(event.GetStep()).event = event.GetMessage()
	}
	if events := run.GetEvents(); len(events) > 0 {
		w.last = events[len(events)-1].GetIndex()
	}
	w.explainAll(run, leaderless, time.Now())
}

// explainAll reports why steps wait, memory leaks, and the lack of a leader.
func (w *eventWatcher) explainAll(run *weirv1.Run, leaderless string, now time.Time) {
	for _, step := range run.GetSteps() {
		if !w.explainStall(step, now) {
			w.explain(step.GetName(), blockedReason(step), now, reasonDelay)
		}
		if leak := explain.Leak(run, step); leak != "" && !slices.Contains(w.leaks, step.GetName()) {
			w.leaks = append(w.leaks, step.GetName())
			fmt.Fprintf(w.out, "warning: %s: %s\n", step.GetName(), leak)
		}
	}
	w.explain("", leaderless, now, 0)
}

// explainStall reports whether a training job is stalled. It prints the stall when it begins, when its reason changes,
// and whenever its duration has doubled. It also prints its end.
func (w *eventWatcher) explainStall(step *weirv1.Step, now time.Time) (isStalled bool) {
	stall, last := step.GetTrainingStall(), w.stalls[step.GetName()]
	if stall == nil {
		if last.reason != "" && step.GetState() == weirv1.StepState_STEP_STATE_RUNNING {
			w.print(now, step.GetName(), "no longer stalled")
		}
		delete(w.stalls, step.GetName())
		return false
	}
	due := max(last.at.Sub(stall.GetSince().AsTime()), reasonRepeatInterval)
	if stall.GetReason() != last.reason {
		due = reasonDelay
	}
	if now.Sub(last.at) >= due {
		if w.stalls == nil {
			w.stalls = make(map[string]printedStall)
		}
		w.stalls[step.GetName()] = printedStall{stall.GetReason(), now}
		w.print(now, step.GetName(), explain.TrainingStall(step, now))
	}
	return true
}

// blockedReason returns why a queued or running step is not making progress, or "".
func blockedReason(step *weirv1.Step) string {
	switch step.GetState() {
	case weirv1.StepState_STEP_STATE_QUEUED, weirv1.StepState_STEP_STATE_RUNNING:
		return step.GetReason()
	}
	return ""
}

func (w *eventWatcher) waitReason(step string) *waitReason {
	if w.reasons == nil {
		w.reasons = make(map[string]*waitReason)
	}
	if w.reasons[step] == nil {
		w.reasons[step] = new(waitReason)
	}
	return w.reasons[step]
}

// explain prints a step's wait reason once the step has been waiting for at least delay.
func (w *eventWatcher) explain(step, reason string, now time.Time, delay time.Duration) {
	s := w.waitReason(step)
	if reason == "" || strings.HasSuffix(s.event, reason) {
		*s = waitReason{event: s.event}
		return
	}
	if s.text == "" {
		s.since = now
	}
	s.text = reason
	if now.Sub(s.since) < delay || reason == s.lastPrinted || (s.lastPrinted != "" && now.Sub(s.printedAt) < reasonRepeatInterval) {
		return
	}
	s.lastPrinted, s.printedAt = reason, now
	if step != "" {
		reason = "waiting: " + reason
	}
	w.print(now, step, reason)
}

// print writes a line about a step, or about the whole run if step is empty.
func (w *eventWatcher) print(at time.Time, step, text string) {
	if step != "" {
		text = fmt.Sprintf("%-10s %s", step, text)
	}
	fmt.Fprintf(w.out, "%s  %s\n", at.Local().Format(cmp.Or(w.timeLayout, "15:04:05.000")), text)
}

// progressWatcher is the view of a run for pipes and log files. It prints when steps start and finish, faults and
// recoveries, why steps wait, and an occasional line of progress.
type progressWatcher struct {
	waits   eventWatcher
	printed map[string]bool
	meters  meters
	pacers  map[string]*progress.Pacer
}

func newProgressWatcher(out io.Writer) *progressWatcher {
	return &progressWatcher{
		waits:   eventWatcher{out: out, timeLayout: time.TimeOnly},
		printed: make(map[string]bool), meters: make(meters), pacers: make(map[string]*progress.Pacer),
	}
}

// milestone is a line that is printed once.
type milestone struct {
	// key identifies the milestone across updates of the run.
	key        string
	time       time.Time
	step, text string
}

// Show implements Watcher.
func (w *progressWatcher) Show(run *weirv1.Run, reports []*weirv1.Progress, leaderless string) {
	now := time.Now()
	for _, m := range milestones(run, now) {
		if !w.printed[m.key] {
			w.printed[m.key] = true
			w.waits.print(m.time, m.step, m.text)
			w.waits.waitReason(m.step).event = m.text
		}
	}
	for _, step := range run.GetSteps() {
		if step.GetState() != weirv1.StepState_STEP_STATE_RUNNING || step.GetTrainingStall() != nil {
			continue
		}
		text, share := "", 0.0
		if p := reportOf(step, reports); p != nil {
			text, share = progress.Running(step, p, w.meters.eta(step, p, now)), progress.Share(p)
			text = strings.TrimSpace(text + "  " + explain.ScriptCheckpoint(step))
		} else if counts := loops.Count(step.GetChildren()); step.GetChildren().GetLoop() && counts.Total > 0 {
			text, share = describeChildren(step.GetChildren()), float64(counts.Finished())/float64(counts.Total)
		}
		if w.pacers[step.GetName()] == nil {
			w.pacers[step.GetName()] = new(progress.Pacer)
		}
		if text != "" && w.pacers[step.GetName()].Due(share, now) {
			w.waits.print(now, step.GetName(), text)
		}
	}
	w.waits.explainAll(run, leaderless, now)
}

// milestones returns the notices of a run, the start and end of each step and the end of the run, oldest first.
func milestones(run *weirv1.Run, now time.Time) []milestone {
	var list []milestone
	for _, n := range progress.Notices(run) {
		// One log entry can report the spikes of several training steps, or several warnings.
		key := fmt.Sprint(n.Event.GetIndex(), n.Event.GetVersion(), n.Event.GetKind(), n.Event.GetStep(), n.Event.GetTaskId())
		if n.Event.GetKind() == weirv1.EventKind_EVENT_KIND_WARNING {
			key += n.Text
		}
		list = append(list, milestone{key, n.Event.GetTime().AsTime(), n.Event.GetStep(), n.Text})
	}
	add := func(kind string, at *timestamppb.Timestamp, step, text string) {
		if at == nil {
			return
		}
		m := milestone{fmt.Sprint(kind, step, at.AsTime().UnixNano()), at.AsTime(), step, text}
		if submittedAt := run.GetSubmittedAt().AsTime(); m.time.Before(submittedAt) { // A reused step keeps its original times.
			m.time = submittedAt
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
	outcome := "run " + output.Enum(run.GetState())
	if run.GetState() == weirv1.RunState_RUN_STATE_CANCELLED {
		outcome = "run was cancelled"
	}
	if run.GetPruned() != "" {
		outcome = "run was pruned (" + run.GetPruned() + ")"
	}
	if run.GetStartedAt() != nil {
		outcome += " after " + output.Duration(Elapsed(run.GetStartedAt(), run.GetEndedAt(), now))
	}
	add("end ", run.GetEndedAt(), "", outcome+exactnessMark(run.GetNotExact()))
	slices.SortStableFunc(list, func(a, b milestone) int { return a.time.Compare(b.time) })
	return list
}

// describeEnd reports how a step finished.
func describeEnd(step *weirv1.Step, now time.Time) string {
	text := output.Enum(step.GetState())
	if run, _, reused := strings.Cut(step.GetReusedFrom(), "/"); reused {
		text += " (cached from run " + run + ")"
	} else if step.GetStartedAt() != nil {
		text += " after " + output.Duration(workflow.Worked(step, now))
	}
	detail := step.GetReason()
	if step.GetState() == weirv1.StepState_STEP_STATE_SUCCEEDED {
		detail = progress.Result(step)
		if loops.Count(step.GetChildren()).Total > 0 {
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
		if p.GetStep() == step.GetName() && (p.GetTotalVersions() > 0 || p.GetStepsPerSecond() > 0) && step.GetState() == weirv1.StepState_STEP_STATE_RUNNING {
			return p
		}
	}
	return nil
}
