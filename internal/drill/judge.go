package drill

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/fault"
)

// Observation is what was seen of one training.
type Observation struct {
	// Digest of the model; empty if the training has failed. Failure then says why.
	Digest, Failure string
	// Repeatable trainings have the same digest whatever happens: those in the modes sync and local.
	Repeatable bool
	// CustomLoop is set if a user's script runs the training loop. Recovering a worker then includes the start of that
	// script, whose duration Weir cannot guarantee.
	CustomLoop bool
	Versions   uint64
	// Undone updates were acknowledged, and went back to a checkpoint with all partitions.
	Undone uint64
	// Count is zero if the training did not say: it has failed, or gone back to a checkpoint.
	Count fault.Count
	// Hits are the faults that happened, Told what workers said of the versions that they read, and Gangs who carried what; each in the
	// order of time.
	Hits  []Hit
	Told  []Told
	Gangs []Gang
	// Ended are the processes that were lost, by a fault or not.
	Ended []End
	// Pace is how long a version takes without faults.
	Pace time.Duration
	// Stalls are the times in which the machine itself stood still.
	Stalls []Interval
	// ETTR is the share of the time that was productive; 0 if nobody knows.
	ETTR float64
	// Left names what was left over when all was over.
	Left []string
}

// Lost returns how many updates were acknowledged and then lost.
func (o *Observation) Lost() uint64 {
	return o.Undone + o.Count.Made - min(o.Count.Counted, o.Count.Made)
}

// Duplicated returns how many updates are in the model twice.
func (o *Observation) Duplicated() uint64 {
	return o.Count.Counted - min(o.Count.Counted, o.Count.Made)
}

// Missed returns the faults of a blow that did not happen.
func (o *Observation) Missed(b Blow) []Fault {
	return slices.DeleteFunc(slices.Clone(b.Faults), func(f Fault) bool {
		return slices.ContainsFunc(o.Hits, func(h Hit) bool { return h.Fault.Role == f.Role && h.Fault.Point == f.Point && h.Fault.Kind == f.Kind })
	})
}

// Hit is a fault that happened to a process.
type Hit struct {
	Fault Fault
	At    time.Time
	// Task is the process; empty for agents and coordinators. Node is the machine of an agent.
	Task, Node string
}

// until is when the fault was over.
func (h Hit) until() time.Time { return h.At.Add(h.Fault.For) }

// End is the loss of a process, as the coordinators tell it.
type End struct {
	Task, Message string
	At            time.Time
}

// Told is a line of a worker, see fault.Tell.
type Told struct {
	Task string
	fault.Happened
}

// Gang is who carries a training from some time on.
type Gang struct {
	At      time.Time
	Lineage uint32
	// Copies are the tasks that have each partition, without those that still join. Nodes are those of all tasks.
	Copies [][]string
	Nodes  map[string]string
	// Restored is the version at which the lineage began.
	Restored uint64
}

// Interval is a time.
type Interval struct{ From, To time.Time }

// Verdict is what a drill has shown of one training.
type Verdict struct {
	Recoveries []Recovery
	Rollbacks  int
	Violations []string
	// Notes say what a fault has done that no promise is about.
	Notes []string
}

// Judge compares what was seen with what is promised. clean is the digest of the undisturbed training.
func Judge(o Observation, clean string, expect Expect) Verdict {
	var v Verdict
	wrong := func(format string, args ...any) { v.Violations = append(v.Violations, fmt.Sprintf(format, args...)) }
	poisoned := slices.ContainsFunc(o.Hits, func(h Hit) bool { return h.Fault.Kind == fault.FlipBit || h.Fault.Kind == fault.NaN })
	v.Recoveries = o.recoveries()
	for _, r := range v.Recoveries {
		if o.Failure == "" {
			limits := expect
			if role := r.Hit.Fault.Role; o.CustomLoop && (role == fault.Worker || role == fault.Agent) {
				limits.NextStepMS = 0
			}
			v.Violations = append(v.Violations, r.judge(limits, o.Pace)...)
		}
	}
	var before time.Time
	for i := 1; i < len(o.Gangs); i++ {
		now := o.Gangs[i]
		if now.Lineage <= o.Gangs[i-1].Lineage {
			continue
		}
		v.Rollbacks++
		excused := false
		for j, hit := range o.Hits {
			excused = excused || v.Recoveries[j].LastCopy && hit.until().After(before) && hit.At.Before(now.At)
		}
		if !excused {
			wrong("training rolled back to step %d although a copy of every partition survived", now.Restored)
		}
		before = now.At
	}
	for _, end := range o.Ended {
		if o.Failure == "" && !o.wasKilled(end) {
			v.Notes = append(v.Notes, "a task was lost without being killed by a fault: "+end.Message)
		}
	}
	switch {
	case o.Failure != "" && poisoned:
		v.Notes = append(v.Notes, "corrupted values stopped the training job: "+o.Failure)
	case o.Failure != "":
		wrong("the training job failed: %s", o.Failure)
	case o.Repeatable && o.Digest != clean && poisoned:
		v.Notes = append(v.Notes, "the model changed because a corrupted value was computed by only one worker; set 'speculate_after' so that other workers can cross-check results")
	case o.Repeatable && o.Digest != clean:
		wrong("the model's digest is %s, but %s without faults", o.Digest, clean)
	}
	if o.Lost() > 0 && !slices.ContainsFunc(v.Recoveries, func(r Recovery) bool { return r.LastCopy }) {
		wrong("%d acknowledged updates were lost", o.Lost())
	}
	if o.Duplicated() > 0 {
		wrong("%d updates were applied twice", o.Duplicated())
	}
	for _, left := range o.Left {
		wrong("not cleaned up: %s", left)
	}
	return v
}

// wasKilled reports whether a fault has ended a process, or its agent. Others were given up: they were silent, and no other could do their work.
func (o *Observation) wasKilled(end End) bool {
	return slices.ContainsFunc(o.Hits, func(h Hit) bool {
		return h.Fault.Kind.Ends() && (h.Task == end.Task || h.Fault.Role == fault.Agent && h.At.Before(end.At))
	})
}

// quantile returns the value below which a share of all lies: the nearest rank.
func quantile(times []time.Duration, share float64) time.Duration {
	if len(times) == 0 {
		return 0
	}
	sorted := slices.SortedFunc(slices.Values(times), cmp.Compare[time.Duration])
	return sorted[min(int(share*float64(len(sorted))), len(sorted)-1)]
}
