package routing

import (
	"context"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/stateview"
)

const (
	// needTime is how long a reported need for memory counts. Gateways repeat it every second while requests wait.
	needTime = 3 * time.Second
	// yieldTime is how long the overflow pool stays empty after it has released its memory for a deployment.
	yieldTime = 5 * time.Second
)

// overflow decides the size of the overflow pool, which has at most one process (OV2).
type overflow struct {
	// requestedAt is when a gateway last reported a request for the pool.
	requestedAt time.Time
	// needs maps the process sizes that requests are waiting for to the time of their last report.
	needs map[uint64]time.Time
	// afterCrash is the size for a process whose predecessor ran out of memory. crashes counts such exits since the pool was
	// last idle.
	afterCrash uint64
	crashes    int
	// pausedUntil is when the pool may have a process again.
	pausedUntil time.Time
}

// recordLoad records the demand that a gateway has reported.
func (o *overflow) recordLoad(load *weirv1.OverflowLoad, now time.Time) {
	if now.Sub(o.requestedAt) >= idleTime {
		o.afterCrash, o.crashes = 0, 0
	}
	o.requestedAt = now
	if o.needs == nil {
		o.needs = make(map[uint64]time.Time)
	}
	o.needs[max(memoryFor(load.GetMemoryBytes()), deploy.MinServingMemory)] = now
}

// recordOutOfMemory doubles the size of the next process, because the memory of a program is only an estimate.
func (o *overflow) recordOutOfMemory(memory uint64) {
	if o.crashes < maxCrashes {
		o.crashes++
		o.afterCrash = 2 * memory
	}
}

// yield stops the process, so that a deployment can have its memory.
func (o *overflow) yield(now time.Time) { o.pausedUntil = now.Add(yieldTime) }

// next returns the resize that the pool needs, or nil. A process only grows, and only into free memory.
func (o *overflow) next(pool stateview.OverflowCapacity, now time.Time) *weirv1.PoolSize {
	var wanted []uint64
	for memory, reportedAt := range o.needs {
		if now.Sub(reportedAt) > needTime {
			delete(o.needs, memory)
		} else {
			wanted = append(wanted, memory, deploy.MinServingMemory, o.afterCrash)
		}
	}
	stop := &weirv1.PoolSize{Pool: route.Overflow}
	if pool.DeploymentWaits {
		o.yield(now)
	}
	if now.Sub(o.requestedAt) >= idleTime || now.Before(o.pausedUntil) {
		if pool.Memory > 0 {
			return stop
		}
		return nil
	}
	slices.Sort(wanted)
	for _, memory := range slices.Backward(wanted) {
		switch {
		case memory <= pool.Memory:
			return nil
		case memory <= pool.MaxInPlace:
			return &weirv1.PoolSize{Pool: route.Overflow, Processes: 1, Resources: withMemory(nil, memory)}
		case memory <= pool.MaxElsewhere:
			return stop // The next decision starts it on a node with enough memory.
		}
	}
	return nil
}

// sizeOverflow commits the resize that the overflow pool needs. It returns when to decide again, or the zero time.
func (s *Manager) sizeOverflow(ctx context.Context, now time.Time) (wakeAt time.Time) {
	s.mu.Lock()
	isUnused := s.pools[route.Overflow] == nil || (s.pools[route.Overflow].Desired == 0 && len(s.overflow.needs) == 0)
	s.mu.Unlock()
	if isUnused {
		return time.Time{}
	}
	var pool stateview.OverflowCapacity
	s.term.View(func(m *state.Machine) { pool = stateview.CapacityOfOverflow(m) })
	s.mu.Lock()
	size := s.overflow.next(pool, now)
	s.mu.Unlock()
	if size != nil {
		if err := s.term.Commit(ctx, sizeEntry(size)); err != nil {
			s.term.Logger().Debug("serving: resize of the overflow pool rejected", "error", err)
		}
	}
	return now.Add(time.Second) // Free memory changes without a change to serving.
}

// yieldOverflow stops the process of the overflow pool, and reports whether there was one.
func (s *Manager) yieldOverflow(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	pool := s.pools[route.Overflow]
	if pool == nil || pool.Desired == 0 {
		return false
	}
	s.overflow.yield(now)
	return true
}
