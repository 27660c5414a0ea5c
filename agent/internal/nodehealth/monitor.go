// Package nodehealth probes whether a node can run tasks.
//
// A probe depends only on the machine, never on a task's spec, so a mistake in a spec cannot make a node unhealthy. The
// package starts no goroutine: the agent calls Monitor.Check periodically, before it starts a task, and after a task
// fails. Start with Monitor.
package nodehealth

import (
	"errors"
	"sync"
	"sync/atomic"
)

// Probe checks one facility of a node.
type Probe struct {
	Name string
	// Partial is set if only some tasks need the facility.
	Partial bool
	// Optional is set if a node may lack the facility. Its failure then counts only after the probe has passed once,
	// or if the cause is a full disk.
	Optional bool
	// Run returns why the facility is unusable. recovering is set if the probe is the node's current fault. The text of
	// the error must not change while the cause lasts, because every change is written to the replicated log.
	Run func(recovering bool) error
}

// Fault is a failed probe.
type Fault struct {
	Probe, Reason string
	Partial       bool
	// Full is set if freeing disk space would repair the fault.
	Full bool
}

func (f *Fault) Error() string { return f.Reason }

// Monitor holds the result of the last check. Its methods may be called concurrently. A nil Monitor is always healthy.
type Monitor struct {
	changed func(*Fault)
	fault   atomic.Pointer[Fault]

	mu     sync.Mutex // guards the fields below and serializes checks, so that results are published in order
	probes []Probe
	passed map[string]bool
}

// NewMonitor returns a healthy monitor without probes. When a check finds a new result, it calls changed before
// returning, with nil if the node is healthy. The only method of the monitor that changed may call is Fault.
func NewMonitor(changed func(*Fault)) *Monitor {
	return &Monitor{changed: changed, passed: make(map[string]bool)}
}

// SetProbes replaces the probes. Checks report the first one that fails, so the most severe must come first.
func (m *Monitor) SetProbes(probes ...Probe) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.probes = probes
}

// Fault returns the result of the last check without blocking: nil if the node was healthy.
func (m *Monitor) Fault() *Fault {
	if m == nil {
		return nil
	}
	return m.fault.Load()
}

// Check runs the probes and returns the first fault, or nil.
func (m *Monitor) Check() *Fault {
	if m == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	previous := m.fault.Load()
	var fault *Fault
	for _, p := range m.probes {
		err := p.Run(previous != nil && previous.Probe == p.Name)
		full := errors.Is(err, errFull)
		if err == nil {
			m.passed[p.Name] = true
		} else if !p.Optional || m.passed[p.Name] || full {
			fault = &Fault{Probe: p.Name, Reason: err.Error(), Partial: p.Partial, Full: full}
			break
		}
	}
	if fault == previous || (fault != nil && previous != nil && *fault == *previous) {
		return previous
	}
	m.fault.Store(fault)
	m.changed(fault)
	return fault
}
