package drill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

// Observation records what happened during one training job.
type Observation struct {
	// Digest is the model digest. If the job failed, it is empty and Failure gives the reason.
	Digest, Failure string
	// Deterministic is set for the sync and local modes, whose digest must not depend on faults.
	Deterministic bool
	// CustomLoop is set if a user's script runs the training loop. Recovering a worker then includes the start of that
	// script, whose duration Weir cannot guarantee.
	CustomLoop bool
	Versions   uint64
	// Undone is the number of acknowledged updates that a rollback to a checkpoint discarded.
	Undone uint64
	// Count is zero if the job did not report it, because it failed or rolled back to a checkpoint.
	Count fault.Count
	// Hits are the faults that fired, Traces the workers' reports of the versions that they read, and Gangs the
	// successive assignments. Each is in chronological order.
	Hits   []Hit
	Traces []Trace
	Gangs  []Gang
	// LostTasks are the processes that were lost, whether or not a fault caused it.
	LostTasks []TaskLoss
	// StepTime is the duration of a training step without faults.
	StepTime time.Duration
	// Stalls are the intervals during which the host itself was stalled.
	Stalls []Interval
	// ETTR is the effective training time ratio (goodput), or 0 if unknown.
	ETTR float64
	// Leftovers lists resources that were not cleaned up after the job.
	Leftovers []string
}

// Lost returns how many updates were acknowledged and then lost.
func (o *Observation) Lost() uint64 {
	return o.Undone + o.Count.Made - min(o.Count.Counted, o.Count.Made)
}

// Duplicated returns how many updates were applied twice.
func (o *Observation) Duplicated() uint64 {
	return o.Count.Counted - min(o.Count.Counted, o.Count.Made)
}

// Match returns the faults of an injection that did not fire, and the hits that remain for other injections.
func (in Injection) Match(hits []Hit) (missed []Fault, others []Hit) {
	others = slices.Clone(hits)
	for _, f := range in.Faults {
		i := slices.IndexFunc(others, func(h Hit) bool { return h.Fault.Role == f.Role && h.Fault.Point == f.Point && h.Fault.Kind == f.Kind })
		if i < 0 {
			missed = append(missed, f)
			continue
		}
		others = slices.Delete(others, i, i+1)
	}
	return missed, others
}

// Hit is a fault that fired.
type Hit struct {
	Fault Fault
	At    time.Time
	// Task is the affected task, or empty for agents and coordinators. Node is the node of an affected agent.
	Task, Node string
}

// endTime returns when the fault ended.
func (h Hit) endTime() time.Time { return h.At.Add(h.Fault.For) }

// TaskLoss is the loss of a process, as reported by the coordinators.
type TaskLoss struct {
	Task, Message string
	At            time.Time
	// Deadlock is set if the leader replaced the process to end a deadlock.
	Deadlock bool
}

// Trace is an event that a worker logged; see fault.Trace.
type Trace struct {
	Task string
	fault.Event
}

// Gang is the assignment of a training job from time At onward.
type Gang struct {
	At      time.Time
	Lineage uint32
	// Copies lists the tasks that hold each partition, excluding joining copies. Nodes maps every task to its node.
	Copies [][]string
	Nodes  map[string]string
	// Restored is the version at which the lineage started.
	Restored uint64
}

// Interval is a time span.
type Interval struct{ From, To time.Time }

// Verdict is the evaluation of one training job.
type Verdict struct {
	Recoveries []Recovery
	Rollbacks  int
	Violations []string
	// Notes describe effects of faults that no guarantee covers.
	Notes []string
}

// Judge checks an observation against the fault tolerance guarantees. baselineDigest is the digest of the fault-free
// job.
func Judge(o Observation, baselineDigest string, expect Expect) Verdict {
	var v Verdict
	addViolation := func(format string, args ...any) { v.Violations = append(v.Violations, fmt.Sprintf(format, args...)) }
	corrupted := slices.ContainsFunc(o.Hits, func(h Hit) bool { return h.Fault.Kind == fault.FlipBit || h.Fault.Kind == fault.NaN })
	v.Recoveries = o.recoveries()
	for _, r := range v.Recoveries {
		if o.Failure == "" {
			limits := expect
			role := r.Hit.Fault.Role
			restartsScript := o.CustomLoop && (role == fault.Worker || role == fault.Agent)
			if restartsScript || r.Hit.Fault.Kind == fault.GPUError { // The job may have to wait until the user's code has started.
				limits.NextStepMS = 0
			}
			v.Violations = append(v.Violations, r.violations(limits, o.StepTime)...)
		}
	}
	var prevRollback time.Time
	for i := 1; i < len(o.Gangs); i++ {
		now := o.Gangs[i]
		if now.Lineage <= o.Gangs[i-1].Lineage {
			continue
		}
		v.Rollbacks++
		justified := false
		for j, hit := range o.Hits {
			justified = justified || (v.Recoveries[j].LastCopy && hit.endTime().After(prevRollback) && hit.At.Before(now.At))
		}
		if !justified {
			addViolation("training rolled back to step %d although a copy of every partition survived", now.Restored)
		}
		prevRollback = now.At
	}
	for _, end := range o.LostTasks {
		if end.Deadlock {
			addViolation("the processes waited for each other: %s", end.Message)
		} else if o.Failure == "" && !o.wasKilled(end) {
			v.Notes = append(v.Notes, "a task was lost without being killed by a fault: "+end.Message)
		}
	}
	switch {
	case o.Failure != "" && corrupted:
		v.Notes = append(v.Notes, "corrupted values stopped the training job: "+o.Failure)
	case o.Failure != "":
		addViolation("the training job failed: %s", o.Failure)
	case o.Deterministic && o.Digest != baselineDigest && corrupted:
		v.Notes = append(v.Notes, "the model changed because a corrupted value was computed by only one worker; "+
			"only the results of a straggler are cross-checked, and only with 'speculate_after'")
	case o.Deterministic && o.Digest != baselineDigest:
		addViolation("the model's digest is %s, but %s without faults", o.Digest, baselineDigest)
	}
	if o.Lost() > 0 && !slices.ContainsFunc(v.Recoveries, func(r Recovery) bool { return r.LastCopy }) {
		addViolation("%d acknowledged updates were lost", o.Lost())
	}
	if o.Duplicated() > 0 {
		addViolation("%d updates were applied twice", o.Duplicated())
	}
	for _, leftover := range o.Leftovers {
		addViolation("not cleaned up: %s", leftover)
	}
	return v
}

// wasKilled reports whether a fault killed the process or an agent. Otherwise the coordinators abandoned the process,
// because it was unresponsive and no other process could do its work.
func (o *Observation) wasKilled(end TaskLoss) bool {
	return slices.ContainsFunc(o.Hits, func(h Hit) bool {
		return h.Fault.Kind.IsFatal() && (h.Task == end.Task || (h.Fault.Role == fault.Agent && h.At.Before(end.At)))
	})
}

// quantile returns the nearest-rank quantile of times; q is in [0, 1].
func quantile(times []time.Duration, q float64) time.Duration {
	if len(times) == 0 {
		return 0
	}
	sorted := slices.SortedFunc(slices.Values(times), cmp.Compare[time.Duration])
	return sorted[min(int(q*float64(len(sorted))), len(sorted)-1)]
}
