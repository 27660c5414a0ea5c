package fault

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Env provides a Plan with the clock and the side effects of its process.
type Env interface {
	Now() time.Time
	Sleep(d time.Duration)
	// Inject applies a process-wide fault: Kill, Stop or Memory. It does not return from a kill.
	Inject(f Fault)
	// Write logs a line without buffering, so that it survives an immediate crash.
	Write(line string)
}

// Plan holds the faults to inject into one process. A nil Plan injects nothing. It is safe for concurrent use.
type Plan struct {
	env             Env
	active          atomic.Bool   // whether any fault was ever added
	hasNetworkFault atomic.Bool   // whether network is in effect
	oneWay          atomic.Bool   // whether droppedUntil has ever had an entry
	latestVersion   atomic.Uint64 // latest version published by this process

	mu           sync.Mutex // guards the fields below
	faults       []Fault
	tracer       tracer // state of the continuously traced point
	refusedUntil map[Point]time.Time
	network      networkFault
	lastEnd      time.Time            // the latest end of the faults that have fired
	droppedUntil map[string]time.Time // by peer: when its messages are no longer blocked
}

// networkFault is an active Partition, Slow or Loss fault.
type networkFault struct {
	kind  Kind
	until time.Time
	sent  int
}

// New returns an empty plan.
func New(env Env) *Plan {
	return &Plan{env: env, refusedUntil: make(map[Point]time.Time), droppedUntil: make(map[string]time.Time)}
}

// Add adds faults in the format that Parse accepts.
func (p *Plan) Add(text string) error {
	faults, err := Parse(text)
	if err != nil || len(faults) == 0 {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = append(p.faults, faults...)
	p.active.Store(true)
	return nil
}

// Planned reports whether any fault may fire. Callers use it to skip work that is only needed to identify a point.
func (p *Plan) Planned() bool { return p != nil && p.active.Load() }

// InEffect reports whether a fault with a duration has fired and not yet ended.
func (p *Plan) InEffect() bool {
	if !p.Planned() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.env.Now().Before(p.lastEnd)
}

// Report logs the gradient counts if any faults are planned.
func (p *Plan) Report(c Count) {
	if p.Planned() {
		p.env.Write(c.String())
	}
}

// LatestVersion is passed at points that have no version. It stands for the latest version that the process has
// published.
const LatestVersion = math.MaxUint64

// At is called at every injection point. It fires a fault that is planned there for this or an earlier version. At
// returns after a delay, but never after a kill.
func (p *Plan) At(point Point, version uint64) {
	if p == nil {
		return
	}
	if point == Published {
		p.latestVersion.Store(version)
	}
	if !p.active.Load() {
		return
	}
	p.trace(point, version)
	f, ok := p.popDue(point, version, Kill, Stop, Memory, GPUError, Delay, Partition, OneWay, Slow, Loss)
	switch {
	case !ok:
	case f.Kind == GPUError:
		p.env.Write(GPUErrorText)
		p.env.Inject(Fault{Kind: Kill})
	case f.Kind == Delay:
		p.env.Sleep(f.For)
	case f.Kind == Partition || f.Kind == Slow || f.Kind == Loss:
		p.mu.Lock()
		p.network = networkFault{kind: f.Kind, until: p.env.Now().Add(f.For)}
		p.mu.Unlock()
		p.hasNetworkFault.Store(true)
	case f.Kind == OneWay:
		p.mu.Lock()
		p.droppedUntil[f.Peer] = p.env.Now().Add(f.For)
		p.mu.Unlock()
		p.oneWay.Store(true)
	default:
		p.env.Inject(f)
	}
}

const (
	slowLatency = 50 * time.Millisecond
	// Under Loss, one in lossInterval messages is delayed by retransmissionDelay, TCP's minimum retransmission timeout.
	lossInterval        = 20
	retransmissionDelay = 200 * time.Millisecond
)

// Cut reports whether a network fault is currently delaying messages.
func (p *Plan) Cut() bool { return p != nil && p.hasNetworkFault.Load() }

// Pass is called for every message to or from another process of the gang. It blocks for as long as a network fault
// delays the message.
func (p *Plan) Pass() {
	if p == nil || !p.hasNetworkFault.Load() {
		return
	}
	p.mu.Lock()
	remaining := p.network.until.Sub(p.env.Now())
	var delay time.Duration
	switch {
	case remaining <= 0:
		p.hasNetworkFault.Store(false)
	case p.network.kind == Partition:
		delay = remaining
	case p.network.kind == Slow:
		delay = slowLatency
	default:
		p.network.sent++
		if p.network.sent%lossInterval == 0 {
			delay = retransmissionDelay
		}
	}
	p.mu.Unlock()
	if delay > 0 {
		p.env.Sleep(delay)
	}
}

// Spoil corrupts one of values if a FlipBit or NaN fault is due at the point, and reports whether it did.
func (p *Plan) Spoil(point Point, version uint64, values []float32) bool {
	if p == nil || !p.active.Load() || len(values) == 0 {
		return false
	}
	f, ok := p.popDue(point, version, FlipBit, NaN)
	if !ok {
		return false
	}
	i := len(values) / 2
	if f.Kind == NaN {
		values[i] = float32(math.NaN())
	} else {
		values[i] = math.Float32frombits(math.Float32bits(values[i]) ^ 1<<20)
	}
	return true
}

// ErrInjected is the error of an operation that a Refuse fault rejects.
var ErrInjected = errors.New("refused by an injected fault")

// Err returns an error if the operation at the point must fail now.
func (p *Plan) Err(point Point, version uint64) error {
	if p == nil || !p.active.Load() {
		return nil
	}
	f, ok := p.popDue(point, version, Refuse)
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.env.Now()
	if ok {
		p.refusedUntil[point] = now.Add(f.For)
	}
	if ok || now.Before(p.refusedUntil[point]) {
		return fmt.Errorf("%s: %w", point, ErrInjected)
	}
	return nil
}

// Loses reports whether the operation at the point must report success without being performed.
func (p *Plan) Loses(point Point, version uint64) bool {
	if p == nil || !p.active.Load() {
		return false
	}
	_, ok := p.popDue(point, version, Lose)
	return ok
}

func (p *Plan) resolveVersion(version uint64) uint64 {
	if version == LatestVersion {
		return p.latestVersion.Load()
	}
	return version
}

// popDue removes and returns the first fault that is due. It logs the fault first, because the process may not survive
// it.
func (p *Plan) popDue(point Point, version uint64, kinds ...Kind) (Fault, bool) {
	version = p.resolveVersion(version)
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, f := range p.faults {
		if f.Point == point && version >= f.Version && slices.Contains(kinds, f.Kind) {
			p.faults = slices.Delete(p.faults, i, i+1)
			if end := p.env.Now().Add(f.For); f.Kind != Trace && end.After(p.lastEnd) {
				p.lastEnd = end
			}
			p.flushTrace()
			p.env.Write(Event{At: p.env.Now(), Fault: f, Version: version}.String())
			return f, true
		}
	}
	return Fault{}, false
}

// holdPoll is the polling interval of Hold.
const holdPoll = 5 * time.Millisecond

// Drops reports whether a OneWay fault currently blocks messages from the given task.
func (p *Plan) Drops(taskID string) bool {
	if p == nil || !p.oneWay.Load() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for peer, until := range p.droppedUntil {
		if strings.HasSuffix(path.Dir(taskID), "/"+peer) && p.env.Now().Before(until) {
			return true
		}
	}
	return false
}

// Hold blocks while Drops is true for a task, or until giveUp returns true. A receiver calls it before reading, with a
// giveUp that mirrors the read's own cancellation, because the receiver must still time out, report its peer and follow
// a new assignment. As with TCP, messages are delayed rather than lost.
func (p *Plan) Hold(taskID string, giveUp func() bool) {
	for p.Drops(taskID) && !giveUp() {
		p.env.Sleep(holdPoll)
	}
}
