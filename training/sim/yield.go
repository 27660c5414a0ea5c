package sim

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/worker"
)

// A preempted training yields at a checkpoint, and new processes go on from there (PR1, PR2). Workers in ssp and async do not yield here (PR3):
// the deadline ends them, unless they finish before (PR4).

// preempt takes the room of the training. The cluster gives it back as soon as all processes have ended.
func (c *control) preempt() {
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Preempt{Preempt: &weirv1.Preemptions{
		Preemptions: []*weirv1.Preemption{{RunId: "A", Step: "train", Attempt: 1}},
	}}}, "the training is preempted")
}

// askToYield tells all workers that have not heard of a yield, and sees to its deadline.
func (c *control) askToYield(until time.Time) {
	for _, p := range c.tasks {
		if w := c.workers[p.id]; w != nil && !w.askedToYield {
			w.askedToYield = true
			w.later(c.delay(), func() { w.preempted = !c.model.async })
			c.after(max(until.Sub(c.time()), 0)/slower+time.Microsecond, func() {
				c.propose(&weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "A"}}, "")
			})
		}
	}
}

// yields reports whether the client begins no further training step: it has replica 0, and its version is a checkpoint or becomes one.
func (c *client) yields() bool {
	if !c.preempted || !slices.Contains(worker.Carried(c.gang, c.id), 0) || c.wished != c.version && c.committed < c.version {
		return false
	}
	c.standsStill = true
	c.reportYielded()
	return true
}

// reportYielded says that the worker stands still, once its version is committed.
func (s *workerSide) reportYielded() {
	version := s.clients[0].version
	if !s.standsStill || s.committed < version {
		return
	}
	s.reach(beforeReport, s.process)
	s.do(func() { s.control.hear(func() { s.control.yielded(s.id, version) }) })
}

// yielded ends the processes. If nothing else has gone wrong, the checkpoint has all that was published.
func (c *control) yielded(task string, version uint64) {
	taken := c.propose(&weirv1.Entry{Command: &weirv1.Entry_Delivery{Delivery: &weirv1.TaskDelivery{
		TaskId: task, Delivery: &weirv1.TaskDelivery_Yielded{Yielded: version},
	}}}, "%s yields at version %d", task, version)
	if newest := slices.Max(c.published); taken && c.happened == 1 && newest > c.committed {
		c.violate("the training yields with the checkpoint %d, and version %d was published", c.committed, newest)
	}
}
