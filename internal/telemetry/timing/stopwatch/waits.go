package stopwatch

import (
	"sync/atomic"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// Each report names what the process waits for, from which the leader explains a stall and detects a deadlock (L10).
//
// The meter counts the goroutines that could advance the job. Each calls BeginWork and EndWork around its work, and
// counts as running except between BeginWait and EndWait. A process waits only while none of these goroutines is running.
// An unmarked wait therefore counts as computation: it can hide a deadlock, but never cause a false report of one.

// waits is the state behind weirv1.ProcessWait.
type waits struct {
	running atomic.Int32
	byCause [weirv1.ProcessWait_CAUSE_WORKERS + 1]atomic.Int32
	ended   atomic.Bool // a wait has ended since the last report
}

// ShareWaits makes a new meter count the goroutines of another role in the same process too.
func (m *Meter) ShareWaits(other *Meter) { m.waits = other.waits }

// BeginWork counts a goroutine as running.
func (m *Meter) BeginWork() {
	if m != nil {
		m.waits.running.Add(1)
	}
}

// EndWork reverses BeginWork.
func (m *Meter) EndWork() {
	if m != nil {
		m.waits.running.Add(-1)
	}
}

// BeginWait records that a goroutine starts to wait. The goroutine must have been counted by BeginWork. BeginWait returns
// the cause to pass to EndWait.
func (m *Meter) BeginWait(cause weirv1.ProcessWait_Cause) weirv1.ProcessWait_Cause {
	if m != nil {
		m.waits.byCause[cause].Add(1)
		m.waits.running.Add(-1)
	}
	return cause
}

// EndWait ends a wait.
func (m *Meter) EndWait(cause weirv1.ProcessWait_Cause) {
	if m != nil {
		m.waits.ended.Store(true)
		m.waits.running.Add(1)
		m.waits.byCause[cause].Add(-1)
	}
}

// takeWait returns the wait for a report with the given timing. m.mu must be held.
func (m *Meter) takeWait(t *weirv1.Timing) *weirv1.ProcessWait {
	cause := m.waitCause()
	hasEnded := m.waits.ended.Swap(false)
	return &weirv1.ProcessWait{Cause: cause, Unchanged: !hasEnded && t.SentBytes == 0 && t.ReceivedBytes == 0}
}

// waitCause returns the first cause, in the order of the enum, that applies now.
func (m *Meter) waitCause() weirv1.ProcessWait_Cause {
	switch {
	case m.Faults.InEffect():
		return weirv1.ProcessWait_CAUSE_FAULT
	case m.waits.running.Load() > 0:
		return weirv1.ProcessWait_CAUSE_COMPUTATION
	case m.depth[timing.Send] > 0:
		return weirv1.ProcessWait_CAUSE_TRANSFER
	}
	for cause := range m.waits.byCause {
		if m.waits.byCause[cause].Load() > 0 {
			return weirv1.ProcessWait_Cause(cause)
		}
	}
	return weirv1.ProcessWait_CAUSE_WORKERS // A server works only on request.
}
