package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow/wording"
)

// Report returns the breakdown of wall time in its API form.
func (l *Ledger) Report() *weirv1.Ledger {
	all := l.Finalized()
	r := &weirv1.Ledger{
		ProductiveSeconds: all.Parts[Productive].Seconds(), RepeatedSeconds: all.Parts[Repeated].Seconds(), WaitingSeconds: all.Parts[Waiting].Seconds(),
		CheckpointSeconds: all.Parts[Checkpoint].Seconds(), RecoverySeconds: all.Parts[Recovery].Seconds(),
	}
	if total := all.Total(); total > 0 {
		r.Ettr = all.Parts[Productive].Seconds() / total.Seconds()
	}
	for _, c := range all.Causes {
		r.Causes = append(r.Causes, &weirv1.LedgerCause{
			Part: c.Part.String(), Text: c.Reason, Seconds: c.Took.Seconds(), Times: uint32(c.Times), TaskId: c.Task,
		})
	}
	return r
}

// Correct replaces the waiting time that a report estimates from slow steps with the measured waiting time, if the
// measured time is longer. waiting is the fraction of the time that the workers have waited. It also covers recoveries,
// which the report has accounted for already.
func Correct(r *weirv1.Ledger, waiting float64, reason string) {
	total := r.ProductiveSeconds + r.RepeatedSeconds + r.WaitingSeconds + r.CheckpointSeconds + r.RecoverySeconds
	guessed, at := 0.0, slices.IndexFunc(r.Causes, func(c *weirv1.LedgerCause) bool { return c.Text == slowSteps })
	if at >= 0 {
		guessed = r.Causes[at].Seconds
	}
	measured := min(waiting*(total-r.WaitingSeconds+guessed)-r.RecoverySeconds, r.ProductiveSeconds+guessed)
	if measured <= guessed {
		return
	}
	if at >= 0 {
		r.Causes = slices.Delete(r.Causes, at, at+1)
	}
	r.Causes = append(r.Causes, &weirv1.LedgerCause{Part: Waiting.String(), Text: reason, Seconds: measured, Times: 1})
	r.ProductiveSeconds = r.ProductiveSeconds + guessed - measured
	r.WaitingSeconds = r.WaitingSeconds - guessed + measured
	r.Ettr = r.ProductiveSeconds / total
}

// currentStall is the cause of the time that AddStall adds.
const currentStall = "the current stall"

// AddStall adds the time since the last training step of a stalled job, which no worker has reported yet.
func AddStall(r *weirv1.Ledger, stall time.Duration) {
	if stall <= 0 {
		return
	}
	r.WaitingSeconds += stall.Seconds()
	r.Causes = append(r.Causes, &weirv1.LedgerCause{Part: Waiting.String(), Text: currentStall, Seconds: stall.Seconds(), Times: 1})
	r.Ettr = r.ProductiveSeconds / (r.ProductiveSeconds + r.RepeatedSeconds + r.WaitingSeconds + r.CheckpointSeconds + r.RecoverySeconds)
}

// Explain replaces the causes that the worker observed with the run's events about lost and unresponsive processes,
// which are more precise, and sets the summary.
func Explain(r *weirv1.Ledger, events []*weirv1.Event) {
	var causes []*weirv1.LedgerCause
	for _, c := range r.GetCauses() {
		c.Text = cmp.Or(taskOutcome(c.TaskId, events), c.Text)
		index := slices.IndexFunc(causes, func(other *weirv1.LedgerCause) bool { return other.Part == c.Part && other.Text == c.Text })
		if index < 0 {
			causes = append(causes, c)
			continue
		}
		causes[index].Seconds += c.Seconds
		causes[index].Times += c.Times
	}
	slices.SortStableFunc(causes, func(a, b *weirv1.LedgerCause) int { return cmp.Compare(b.Seconds, a.Seconds) })
	r.Causes = causes
	r.Summary = summarize(r)
}

// taskOutcome describes what happened to a process, or returns "" if no event mentions it. A process may be
// unresponsive first and lost later.
func taskOutcome(task string, events []*weirv1.Event) string {
	firstMessage := func(kind weirv1.EventKind) string {
		at := slices.IndexFunc(events, func(e *weirv1.Event) bool { return task != "" && e.GetKind() == kind && e.GetTaskId() == task })
		if at < 0 {
			return ""
		}
		return wording.Display(events[at].GetMessage())
	}
	late := firstMessage(weirv1.EventKind_EVENT_KIND_TASK_LATE)
	end := cmp.Or(firstMessage(weirv1.EventKind_EVENT_KIND_TASK_LOST), firstMessage(weirv1.EventKind_EVENT_KIND_PREEMPTED))
	if late != "" && end != "" {
		return late + "; later " + end
	}
	return cmp.Or(end, late)
}

// summarize returns one line with the productive share, followed by each kind of overhead and its main cause.
func summarize(r *weirv1.Ledger) string {
	lost := []struct {
		part    Category
		seconds float64
		text    string
	}{
		{Recovery, r.RecoverySeconds, "recovery"},
		{Repeated, r.RepeatedSeconds, "steps repeated after restoring a checkpoint"},
		{Waiting, r.WaitingSeconds, "waiting"},
		{Checkpoint, r.CheckpointSeconds, "checkpoints"},
	}
	total := r.ProductiveSeconds
	for _, part := range lost {
		total += part.seconds
	}
	if total <= 0 {
		return ""
	}
	text := fmt.Sprintf("%.1f%% of %s was productive", 100*r.Ettr, humanize.Duration(seconds(total)))
	if slices.ContainsFunc(r.Causes, func(c *weirv1.LedgerCause) bool { return c.Text == currentStall }) {
		text = "stalled now; " + text
	}
	for _, part := range lost {
		if part.seconds < total/1000 || part.seconds < 0.01 {
			continue // negligible
		}
		text += fmt.Sprintf("; %s spent on %s", humanize.Duration(seconds(part.seconds)), part.text)
		if at := slices.IndexFunc(r.Causes, func(c *weirv1.LedgerCause) bool { return c.Part == part.part.String() }); at >= 0 && part.part != Checkpoint {
			text += " (" + causeText(r.Causes[at]) + ")"
		}
	}
	return text
}

func causeText(c *weirv1.LedgerCause) string {
	if c.Times > 1 {
		return fmt.Sprintf("%s, %d times", c.Text, c.Times)
	}
	return c.Text
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// nameOf returns "server 1" for the ID RUN/STEP/ATTEMPT/ps/1/INCARNATION.
func nameOf(task string) string {
	parts := strings.Split(task, "/")
	if len(parts) < 3 {
		return "a process"
	}
	role, index := parts[len(parts)-3], parts[len(parts)-2]
	if role == "ps" {
		role = "server"
	}
	return role + " " + index
}
