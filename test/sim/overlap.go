package sim

import (
	"maps"
	"slices"

	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// earlyStep is a training step whose backward pass is still running while its last partitions are pushed (C8).
type earlyStep struct {
	final     int               // first partition whose gradient is final
	gradients [][]float32       // by push; until they are final, the shared memory holds garbage
	staged    map[int][]float32 // values of the next version, by offset
	deferred  []worker.Event
}

// defers postpones an event that may need a decision until the computation has ended, and reports whether it did.
func (s *earlyStep) defers(e *worker.Event) bool {
	if s == nil || e.Kind == worker.Computed || e.Kind == worker.Connected || e.Header.Type == training.FrameValues {
		return false
	}
	s.deferred = append(s.deferred, *e)
	return true
}

// push starts the exchange of a training step. In a job that overlaps, the gradients become final one partition at a
// time.
func (c *client) push(computed *worker.Event) {
	if c.overlaps {
		c.early = &earlyStep{final: c.model.partitions, staged: make(map[int][]float32)}
		for _, push := range c.memory.pushes {
			c.early.gradients = append(c.early.gradients, slices.Clone(push.values))
			poison(push.values)
		}
		c.doAfter(c.computeTime()/4, c.finishPartition)
	}
	c.next(computed)
}

// finishPartition advances the backward pass.
func (c *client) finishPartition() {
	s := c.early
	s.final--
	first, end := c.model.span(s.final)
	for i, push := range c.memory.pushes {
		copy(push.values[first:end], s.gradients[i][first:end])
	}
	c.checkRead(c, c.version)
	if s.final > 0 {
		c.doAfter(c.computeTime()/4, c.finishPartition)
	} else {
		c.early = nil
		for offset, values := range s.staged {
			copy(c.memory.values[offset:], values)
		}
	}
	for _, task := range slices.Sorted(maps.Keys(c.links)) {
		c.flush(c.links[task])
	}
	for i := 0; c.early == nil && i < len(s.deferred); i++ {
		c.next(&s.deferred[i])
	}
}
