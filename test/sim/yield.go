package sim

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/worker"
)

// A preempted job yields at a checkpoint, from which new processes resume (PR1, PR2). In the simulation, workers in ssp
// and async do not yield (PR3): the deadline stops them unless they finish first (PR4).

// preempt preempts the job. It is rescheduled as soon as all its processes have exited.
func (c *control) preempt() {
	c.propose(&weirv1.Entry{Command: &weirv1.Entry_Preempt{Preempt: &weirv1.Preemptions{
		Preemptions: []*weirv1.Preemption{{RunId: "A", Step: "train", Attempt: 1}},
	}}}, "the training is preempted")
}

// askToYield sends the yield order to the workers that have not received it, and schedules its deadline.
func (c *control) askToYield(until time.Time) {
	for _, p := range c.tasks {
		if w := c.workers[p.id]; w != nil && !w.askedToYield {
			w.askedToYield = true
			w.doAfter(c.delay(), func() { w.preempted = !c.model.async })
			c.after(max(until.Sub(c.time()), 0)/timeScale+time.Microsecond, func() {
				c.propose(&weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "A"}}, "")
			})
		}
	}
}

// mustYield reports whether the client must stop before the next step: the job is preempted, the client has replica 0,
// and its version is being or has been checkpointed.
func (c *client) mustYield() bool {
	if !c.preempted || !slices.Contains(worker.Replicas(c.gang, c.id), 0) || (c.requested != c.version && c.committed < c.version) {
		return false
	}
	c.paused = true
	c.reportYielded()
	return true
}

// reportYielded reports that the worker is paused, once its version is committed.
func (s *simWorker) reportYielded() {
	version := s.clients[0].version
	if !s.paused || s.committed < version {
		return
	}
	s.reach(beforeReport, s.process)
	s.do(func() { s.control.deliver(func() { s.control.proposeYield(s.id, version) }) })
}

// proposeYield proposes the yield, which stops the processes. If preemption was the only fault, the checkpoint must
// include every published version.
func (c *control) proposeYield(task string, version uint64) {
	accepted := c.propose(&weirv1.Entry{Command: &weirv1.Entry_Delivery{Delivery: &weirv1.TaskDelivery{
		TaskId: task, Delivery: &weirv1.TaskDelivery_Yielded{Yielded: version},
	}}}, "%s yields at version %d", task, version)
	if newest := slices.Max(c.published); accepted && c.injected == 1 && newest > c.committed {
		c.violate("the training yields with the checkpoint %d, and version %d was published", c.committed, newest)
	}
}
