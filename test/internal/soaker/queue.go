package main

import (
	"slices"
	"time"
)

const (
	// defaultParallel is the default limit on the jobs that run at once. It bounds their memory.
	defaultParallel = 4
	// minIdleCPUs is the idle capacity that admits another job, for each job that is running: their waits may end together.
	// Many jobs spend much of their time waiting for a lease, a link or a pod.
	minIdleCPUs = 0.25
)

// queue decides when jobs start. It reads no clock and starts no process.
type queue struct {
	waiting, running []job
	// parallel is the most jobs that may run at once.
	parallel int
	// budget, unless it is zero, holds back each job that would usually end after that time.
	budget time.Duration
}

// next moves the first job that may start now from waiting to running, and returns it. elapsed is the time since the first call,
// and idleCPUs the machine's idle capacity since the previous one.
func (q *queue) next(elapsed time.Duration, idleCPUs float64) (_ job, ok bool) {
	i := slices.IndexFunc(q.waiting, func(j job) bool { return q.hasTimeFor(j, elapsed) && q.hasCapacityFor(j, idleCPUs) })
	if i < 0 {
		return job{}, false
	}
	j := q.waiting[i]
	q.waiting = slices.Delete(q.waiting, i, i+1)
	q.running = append(q.running, j)
	return j, true
}

func (q *queue) hasTimeFor(j job, elapsed time.Duration) bool {
	return q.budget == 0 || elapsed+j.usualTime() <= q.budget
}

func (q *queue) hasCapacityFor(j job, idleCPUs float64) bool {
	if len(q.running) == 0 {
		return true
	}
	isExclusive := j.exclusive || q.running[0].exclusive
	return !isExclusive && len(q.running) < q.parallel && idleCPUs >= minIdleCPUs*float64(len(q.running))
}

// finish removes a running job.
func (q *queue) finish(name string) {
	q.running = slices.DeleteFunc(q.running, func(j job) bool { return j.name == name })
}
