package clock

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

const (
	// trustDelay is how long a clock must keep its time after a jump before that time counts as right.
	trustDelay = 24 * time.Hour
	// minGap is the shortest gap that is recorded. It is well above saveInterval, so a leader change causes none.
	minGap = 15 * time.Minute
	// minReportedLag is the shortest postponement of deletions that causes a warning.
	minReportedLag = time.Hour
)

// history records the recent jumps of the leaders' clocks. It reads no clock, and is stored as JSON.
type history struct {
	// Seen is the last reading.
	Seen time.Time `json:"seen"`
	Gaps []gap     `json:"gaps,omitempty"`
	// Setback is set while the clock repeats times through which the cluster has already run.
	Setback *setback `json:"setback,omitempty"`
}

// gap is a period in which no leader read its clock: the cluster was stopped, the machine slept, or the clock was set ahead.
type gap struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Until is when the period begins to count toward the age of data.
	Until time.Time `json:"until"`
	// EndsSetback marks the correction of a clock that was behind.
	EndsSetback bool `json:"ends_setback,omitempty"`
}

// setback is a backward jump that does not undo a gap.
type setback struct {
	From time.Time `json:"from"`
	// Until is when the clock reaches From again, or counts as right.
	Until time.Time `json:"until"`
}

// observe adds a reading. retention is how long the cluster keeps data.
func (h *history) observe(now time.Time, retention time.Duration) {
	switch step := now.Sub(h.Seen); {
	case h.Seen.IsZero():
	case step >= minGap:
		h.addGap(now, retention)
	case step <= -jumpThreshold:
		h.goBack(now)
	}
	h.Seen = now
	h.Gaps = slices.DeleteFunc(h.Gaps, func(g gap) bool { return !now.Before(g.Until) || g.To.Sub(g.From) < minGap })
	if h.Setback != nil && !now.Before(h.Setback.Until) {
		h.Setback = nil
	}
}

func (h *history) addGap(now time.Time, retention time.Duration) {
	g := gap{From: h.Seen, To: now, Until: now.Add(trustDelay)}
	if h.Setback != nil && h.Setback.From.Sub(h.Seen) >= minGap {
		// Data that was written meanwhile looks older than it is, for as long as it is retained.
		g.EndsSetback = true
		g.Until = now.Add(max(retention, trustDelay))
	}
	h.Gaps = append(h.Gaps, g)
}

// goBack handles a backward jump. If it ends within a gap, it corrects a clock that was ahead. Otherwise it is a setback.
func (h *history) goBack(now time.Time) {
	isCorrection := false
	for i, g := range h.Gaps {
		if g.EndsSetback || !now.Before(g.To) || now.Before(g.From.Add(-Tolerance)) {
			continue
		}
		isCorrection = true
		h.Gaps[i] = gap{From: g.From, To: now, Until: now.Add(trustDelay)}
	}
	h.Gaps = slices.DeleteFunc(h.Gaps, func(g gap) bool { return !g.EndsSetback && g.From.After(now) })
	if isCorrection {
		return
	}
	from := h.Seen
	if h.Setback != nil {
		from = wait.Later(from, h.Setback.From)
	}
	h.Setback = &setback{From: from, Until: now.Add(min(from.Sub(now), trustDelay))}
}

// lag returns the time that does not count toward the age of data yet, and when all of it will.
func (h *history) lag() (total time.Duration, until time.Time) {
	for _, g := range h.Gaps {
		total += g.To.Sub(g.From)
		until = wait.Later(until, g.Until)
	}
	return total, until
}

// warning describes what is postponed, or returns "".
func (h *history) warning() string {
	format := func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
	if h.Setback != nil && h.Setback.From.Sub(h.Seen) > Tolerance {
		return fmt.Sprintf("schedules wait: the clock was set back from %s, so they resume at %s; if the date is wrong now, correct it",
			format(h.Setback.From), format(h.Setback.Until))
	}
	if lag, until := h.lag(); lag >= minReportedLag {
		return fmt.Sprintf("deletions postponed: the cluster was stopped or asleep for %s, or its clock jumped, so data that expired in that time "+
			"is kept until %s; no action is needed if the date is right", approximate(lag), format(until))
	}
	return ""
}
