// Package stopwatch measures how a worker or parameter server spends its time. Start with Meter. The rules are in
// training/profile/DESIGN.md.
package stopwatch

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// ReportInterval is the time between two reports.
	ReportInterval = time.Second
	// traceReports is the approximate number of reports between two traced blocks of training steps (TM5).
	traceReports = 4
	// maxSpans bounds the number of spans in a traced step. Any later time is attributed to the last span.
	maxSpans = 256
)

// Meter divides the wall time of a process into phases. It is safe for concurrent use, and a nil Meter measures nothing.
type Meter struct {
	// Faults, if not nil, are the faults that may hold up the process. Set it before the first report.
	Faults *fault.Plan

	sent, received, network atomic.Uint64
	waits                   *waits

	mu     sync.Mutex // guards the fields below
	idle   timing.Phase
	depth  [timing.NumPhases]int
	active uint32 // bit set of the phases in progress
	// The field last is the time that has been accounted for, measured from origin. paused is the total length of the
	// process's pauses at that point.
	origin       time.Time
	last, paused time.Duration
	spent        [timing.NumPhases]time.Duration
	reported     [timing.NumPhases]time.Duration // the sum of all reports
	steps, units uint64
	lags         map[uint32]time.Duration
	spread       time.Duration
	stages       []*weirv1.StageTiming // sorted by stage
	// stride is the tracing period in training steps: the timing.BlockSteps steps after each multiple of it are traced.
	stride  uint64
	tracing *weirv1.TracedStep
	traced  []*weirv1.TracedStep
	sockets sockets
}

// NewMeter returns a meter in phase Start, which lasts until the first Step. idle is the phase while no other is in progress.
func NewMeter(idle timing.Phase) *Meter {
	m := &Meter{waits: new(waits), idle: idle, origin: time.Now(), lags: make(map[uint32]time.Duration), stride: 2 * timing.BlockSteps}
	m.paused = pausedUntil(m.origin)
	m.sockets = sockets{last: make(map[syscall.RawConn]counters), traffic: new(weirv1.Traffic)}
	m.Set(timing.Start, true)
	return m
}

// Begin starts a phase, and returns it for End.
func (m *Meter) Begin(p timing.Phase) timing.Phase {
	if m != nil {
		m.count(p, 1)
	}
	return p
}

// End ends a phase.
func (m *Meter) End(p timing.Phase) {
	if m != nil {
		m.count(p, -1)
	}
}

func (m *Meter) count(p timing.Phase, delta int) {
	m.mu.Lock()
	m.depth[p] += delta
	m.setActive(p, m.depth[p] > 0)
	m.mu.Unlock()
}

// Set starts or ends a phase that does not nest.
func (m *Meter) Set(p timing.Phase, isActive bool) {
	if m != nil {
		m.mu.Lock()
		m.setActive(p, isActive)
		m.mu.Unlock()
	}
}

// setActive reads the clock only if the change affects which phase the time is attributed to.
func (m *Meter) setActive(p timing.Phase, isActive bool) {
	next := m.active &^ (1 << p)
	if isActive {
		next |= 1 << p
	}
	if timing.Foremost(next, m.idle) != timing.Foremost(m.active, m.idle) {
		m.advance()
	}
	if (next^m.active)&(1<<timing.Start) != 0 {
		m.sampleSockets()
	}
	m.active = next
}

// advance accounts for the time up to now.
func (m *Meter) advance() {
	now := time.Since(m.origin) // It reads only the monotonic clock.
	paused := pausedUntil(m.origin.Add(now))
	phase := timing.Foremost(m.active, m.idle)
	elapsed := now - m.last
	if pause := min(paused-m.paused, elapsed); pause > 0 && phase != timing.Start {
		m.spend(timing.Paused, pause)
		elapsed -= pause
	}
	m.spend(phase, elapsed)
	m.last, m.paused = now, max(paused, m.paused)
}

func (m *Meter) spend(p timing.Phase, elapsed time.Duration) {
	m.spent[p] += elapsed
	if t := m.tracing; t != nil {
		if n := len(t.Phases); n == 0 || (t.Phases[n-1] != uint32(p) && n < maxSpans) {
			t.Phases, t.Micros = append(t.Phases, uint32(p)), append(t.Micros, 0)
		}
		t.Micros[len(t.Micros)-1] += uint64(elapsed.Round(time.Microsecond).Microseconds())
	}
}

// Shift moves elapsed time from one phase to another. It is for durations that another process has measured.
func (m *Meter) Shift(from, to timing.Phase, elapsed time.Duration) {
	if m == nil || elapsed <= 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.active&(1<<timing.Start) != 0 {
		return
	}
	m.spent[from], m.spent[to] = m.spent[from]-elapsed, m.spent[to]+elapsed
	if t := m.tracing; t != nil && len(t.Phases) < maxSpans {
		m.advance()
		for i, p := range slices.Backward(t.Phases) { // Take the time from the start of the source phase's latest span.
			if p == uint32(from) {
				moved := min(uint64(elapsed.Microseconds()), t.Micros[i])
				t.Micros[i] -= moved
				t.Phases, t.Micros = slices.Insert(t.Phases, i, uint32(to)), slices.Insert(t.Micros, i, moved)
				break
			}
		}
	}
}

// Step records the end of the training step that produced version, with its units of work. It ends phase Start.
func (m *Meter) Step(version uint64, units int) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.active&(1<<timing.Start) == 0 {
		m.steps, m.units = m.steps+1, m.units+uint64(units)
	}
	m.setActive(timing.Start, false)
	isTraced := version%m.stride < timing.BlockSteps
	if isTraced || m.tracing != nil {
		m.advance()
	}
	if m.tracing != nil && m.tracing.Version == version {
		m.traced = append(m.traced, m.tracing)
	}
	m.tracing = nil
	if isTraced {
		m.tracing = &weirv1.TracedStep{Version: version + 1}
	}
	if len(m.traced) > 2*timing.BlockSteps { // Trace less often. The step rate is unknown until the first report.
		m.traced, m.stride = m.traced[timing.BlockSteps:], 2*m.stride
	}
}

// AddStage records how long a pipeline stage took to compute one replica's training step (TM10).
func (m *Meter) AddStage(shard, stage int, elapsed time.Duration) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.active&(1<<timing.Start) != 0 {
		return
	}
	i, found := slices.BinarySearchFunc(m.stages, uint32(stage), func(s *weirv1.StageTiming, stage uint32) int { return cmp.Compare(s.Stage, stage) })
	if !found {
		m.stages = slices.Insert(m.stages, i, &weirv1.StageTiming{Stage: uint32(stage), Shard: uint32(shard)})
	}
	m.stages[i].Seconds += elapsed.Seconds()
	m.stages[i].Count++
}

// CountSent counts a payload. isShared reports whether it is in shared memory.
func (m *Meter) CountSent(bytes int, isShared bool) {
	if m != nil && bytes > 0 {
		m.countBytes(&m.sent, bytes, isShared)
	}
}

// CountReceived is CountSent for the other direction.
func (m *Meter) CountReceived(bytes int, isShared bool) {
	if m != nil && bytes > 0 {
		m.countBytes(&m.received, bytes, isShared)
	}
}

func (m *Meter) countBytes(total *atomic.Uint64, bytes int, isShared bool) {
	total.Add(uint64(bytes))
	if !isShared {
		m.network.Add(uint64(bytes))
	}
}

// Arrival is when the message of a peer for a training step arrived.
type Arrival struct {
	Slot uint32
	At   time.Time
}

// Compare records how the arrivals of one training step lagged behind the first (TM3).
func (m *Meter) Compare(arrivals []Arrival) {
	if m == nil || len(arrivals) == 0 {
		return
	}
	first, last := arrivals[0].At, arrivals[0].At
	for _, a := range arrivals {
		last = wait.Later(last, a.At)
		if a.At.Before(first) {
			first = a.At
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.active&(1<<timing.Start) != 0 {
		return
	}
	m.spread += last.Sub(first)
	for _, a := range arrivals {
		m.lags[a.Slot] += a.At.Sub(first)
	}
}

// Take returns the timing since the previous call.
func (m *Meter) Take() *weirv1.TimingReport {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance()
	t := &weirv1.Timing{Steps: m.steps, Units: m.units, SentBytes: m.sent.Swap(0), ReceivedBytes: m.received.Swap(0), NetworkBytes: m.network.Swap(0)}
	t.Traffic, t.Stages, m.stages = m.takeTraffic(), m.stages, nil
	for p, elapsed := range m.spent {
		m.reported[p] += max(elapsed, 0)
		t.Seconds, m.spent[p] = append(t.Seconds, max(elapsed, 0).Seconds()), min(elapsed, 0) // Shift may have moved time that was reported.
	}
	r := &weirv1.TimingReport{Timing: t, Lags: make(map[uint32]float64, len(m.lags)), Spread: m.spread.Seconds(), Traced: m.traced}
	r.Wait = m.takeWait(t)
	for slot, lag := range m.lags {
		r.Lags[slot] = lag.Seconds()
	}
	clear(m.lags)
	m.stride = max(2*timing.BlockSteps, uint64(1)<<bits.Len64(m.steps*traceReports/2))
	m.steps, m.units, m.spread, m.traced = 0, 0, 0, nil
	return r
}

// Reported returns the time in a phase, and in all phases, over all reports so far.
func (m *Meter) Reported(p timing.Phase) (spent, total time.Duration) {
	if m == nil {
		return 0, 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, elapsed := range m.reported {
		total += elapsed
	}
	return m.reported[p], total
}

// Report returns the timing since the previous call as a report for the leader.
func (m *Meter) Report() *weirv1.TaskReport {
	return &weirv1.TaskReport{Report: &weirv1.TaskReport_Timing{Timing: m.Take()}}
}

// Run calls tell with a report every ReportInterval, until ctx is done.
func (m *Meter) Run(ctx context.Context, tell func(*weirv1.TaskReport)) {
	for m != nil && wait.Sleep(ctx, ReportInterval) {
		tell(m.Report())
	}
}
