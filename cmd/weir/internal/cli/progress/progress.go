// Package progress turns the state of a run into the text that 'weir run watch' and 'weir quickstart' display. It does
// no I/O and reads no clock. It relies on the kinds and fields of events, never on their wording, which differs between
// releases of the coordinator.
package progress

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/workflow"
)

// Duration formats a duration with a precision that suits its length.
func Duration(d time.Duration) string {
	switch {
	case d < 0:
		return "0s"
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < time.Minute:
		return fmt.Sprintf("%.1fs", d.Seconds())
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	default:
		return fmt.Sprintf("%dd", int(d.Hours())/24)
	}
}

// Round shortens a JSON number to four decimals, or to four significant digits if it is small. It returns integers and
// all other JSON values unchanged.
func Round(value string) string {
	x, err := strconv.ParseFloat(value, 64)
	if err != nil || !strings.ContainsAny(value, ".eE") {
		return value
	}
	rounded := strconv.FormatFloat(x, 'f', 4, 64)
	if math.Abs(x) < 0.1 {
		rounded = strconv.FormatFloat(x, 'g', 4, 64)
	}
	if len(rounded) >= len(value) {
		return value
	}
	return rounded
}

// Running describes the progress of a running step. eta is zero if it is unknown.
func Running(step *weirv1.Step, p *weirv1.Progress, eta time.Duration) string {
	if !workflow.TraitsOf(step.GetOperator()).Splits {
		return Training(p, workflow.ThroughputUnit(step), eta)
	}
	text := fmt.Sprintf("decoded %s of %s", humanize.Bytes(p.GetVersion()), humanize.Bytes(p.GetTotalVersions()))
	if eta >= time.Second {
		text += "  ETA " + Duration(eta.Round(time.Second))
	}
	return text
}

// Training describes a running training job, most important facts first, because a narrow terminal cuts off the end of
// the line. unit is the unit of the throughput. eta is zero if it is unknown.
func Training(p *weirv1.Progress, unit string, eta time.Duration) string {
	parts := []string{fmt.Sprintf("step %d/%d", p.GetVersion(), p.GetTotalVersions())}
	if p.GetTotalVersions() == 0 {
		parts[0] = fmt.Sprintf("step %d", p.GetVersion())
	}
	if explain.HasLoss(p) {
		parts = append(parts, fmt.Sprintf("loss %.4f", p.GetLoss()))
	}
	if p.GetTotalRounds() > 0 {
		parts[0] = fmt.Sprintf("round %d/%d", p.GetRound(), p.GetTotalRounds())
	}
	if name := p.GetScoreName(); name != "" {
		parts = append(parts, fmt.Sprintf("val_%s %.4f", name, p.GetScore()))
	}
	if eta > 0 {
		parts = append(parts, "ETA "+Duration(max(eta, 100*time.Millisecond).Round(100*time.Millisecond)))
	}
	if rate := p.GetExamplesPerSecond(); rate > 0 {
		parts = append(parts, formatThroughput(rate)+" "+unit)
	}
	if rate := p.GetStepsPerSecond(); rate >= 1 {
		parts = append(parts, formatThroughput(rate)+" steps/s")
	} else if rate > 0 {
		parts = append(parts, formatThroughput(1/rate)+" s/step")
	}
	if p.GetEpoch() > 0 {
		parts = append(parts, fmt.Sprintf("epoch %d", p.GetEpoch()))
	}
	if p.GetScoreName() != "" && p.GetBestScore() != p.GetScore() {
		parts = append(parts, fmt.Sprintf("best val_%s %.4f", p.GetScoreName(), p.GetBestScore()))
	}
	return strings.Join(parts, "  ")
}

func formatThroughput(rate float64) string {
	switch {
	case rate >= 999_500:
		return fmt.Sprintf("%.1fM", rate/1e6)
	case rate >= 10_000:
		return fmt.Sprintf("%.0fk", rate/1e3)
	case rate >= 10:
		return fmt.Sprintf("%.0f", rate)
	}
	return fmt.Sprintf("%.2f", rate)
}

// Share returns the completed share of a training job, or 0 if its length is unknown.
func Share(p *weirv1.Progress) float64 {
	return float64(min(p.GetVersion(), p.GetTotalVersions())) / float64(max(p.GetTotalVersions(), 1))
}

// Bar draws the completed share of a training job.
func Bar(p *weirv1.Progress) string {
	const width = 8
	filled := int(Share(p) * width)
	return strings.Repeat("█", filled) + strings.Repeat("░", width-filled)
}

// Meter estimates the remaining time of one training job from successive progress reports.
type Meter struct{ first, last sample }

type sample struct {
	time        time.Time
	step, fence uint64
}

// ETA records a report and returns the estimated remaining time, or zero if there is no estimate. The measurement
// restarts with each new assignment, because a fault or a rescale changes the speed. Until there are two reports, the
// estimate uses the elapsed argument as the time that the job took to reach its current step.
func (m *Meter) ETA(p *weirv1.Progress, elapsed time.Duration, now time.Time) time.Duration {
	if p.GetStepsPerSecond() > 0 {
		return explain.ScriptTimeLeft(p)
	}
	s := sample{now, p.GetVersion(), p.GetFence().GetIndex()}
	switch {
	case m.first.time.IsZero() || s.fence != m.last.fence || s.step < m.last.step:
		m.first, m.last = s, s
	case s.step > m.last.step:
		m.last = s
	}
	remaining := float64(p.GetTotalVersions()) - float64(s.step)
	switch {
	case remaining <= 0:
		return 0
	case m.last.step > m.first.step:
		return time.Duration(float64(m.last.time.Sub(m.first.time)) * remaining / float64(m.last.step-m.first.step))
	case s.step*50 > p.GetTotalVersions(): // Before 2%, startup time dominates.
		return time.Duration(float64(elapsed) * remaining / float64(s.step))
	}
	return 0
}

// Pacer limits how often a step's progress is printed to output that cannot be redrawn, such as a CI log.
type Pacer struct {
	firstAt, lastAt time.Time
	quarter         int
}

// Due reports whether to print a line for a step that has completed the given share of its work. A line is due at each
// quarter, and otherwise at an interval that grows from 5 seconds to 5 minutes.
func (p *Pacer) Due(share float64, now time.Time) bool {
	if p.firstAt.IsZero() {
		p.firstAt, p.lastAt = now, now
	}
	interval := min(max(now.Sub(p.firstAt)/10, 5*time.Second), 5*time.Minute)
	quarter := int(4 * share)
	if share >= 1 || (quarter <= p.quarter && now.Sub(p.lastAt) < interval) {
		return false
	}
	p.lastAt, p.quarter = now, max(p.quarter, quarter)
	return true
}

// Wrap breaks text at spaces into lines of at most width characters, as far as its words allow. The first line starts
// with prefix, and the others are indented to match.
func Wrap(prefix, text string, width int) []string {
	indent := len([]rune(prefix))
	var lines []string
	line, used := prefix, indent
	for word := range strings.FieldsSeq(text) {
		n := len([]rune(word))
		if used > indent && used+1+n > width {
			lines, line, used = append(lines, line), strings.Repeat(" ", indent), indent
		}
		if used > indent {
			line, used = line+" ", used+1
		}
		line, used = line+word, used+n
	}
	return append(lines, line)
}
