package drill

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/linkfail"
)

// Recovery describes how a job recovered from one fault.
type Recovery struct {
	Hit Hit
	// Took is the time from the fault to the first new version, and Net is the same excluding host stalls. Both are 0
	// if no worker waited longer than usual.
	Took, Net time.Duration
	// Replay is the part of Took that was spent repeating versions.
	Replay   time.Duration
	Repeated int
	// LastCopy reports that some partition lost all its copies before the next version, which permits a rollback to a
	// checkpoint.
	LastCopy bool
	// Redundant is true if every partition had at least two copies, so that either end of a failed link could be set
	// aside.
	Redundant bool
	// Overlapped reports that another fault fired before the next version. The two share one recovery, which is judged
	// for the later fault.
	Overlapped bool
	// Known is false if no version followed the fault, as at the end of a job.
	Known bool
}

// violations returns the guarantees that the recovery violated. stepTime is the normal duration of a training step.
func (r Recovery) violations(expect Expect, stepTime time.Duration) (found []string) {
	if !r.Known || r.Overlapped {
		return nil
	}
	if r.LastCopy {
		// The job waits for a frozen server that holds the only copy, because that is cheaper than a rollback.
		limit := time.Duration(expect.GoBackMS)*time.Millisecond + r.Hit.Fault.For
		if elapsed := r.Net - r.Replay; expect.GoBackMS > 0 && elapsed > limit+stepTime {
			return []string{fmt.Sprintf("%v: resuming from a checkpoint took %s; the limit is %v", r.Hit.Fault, formatRounded(elapsed), limit)}
		}
		return nil
	}
	if r.Repeated > expect.Repeated {
		found = append(found, fmt.Sprintf("%v: %d training steps were repeated; the limit is %d", r.Hit.Fault, r.Repeated, expect.Repeated))
	}
	limit := time.Duration(expect.NextStepMS) * time.Millisecond
	switch f := r.Hit.Fault; {
	case f.Kind == fault.OneWay && r.Redundant:
		limit += min(f.For, linkfail.Detection)
	case f.Kind == fault.OneWay, f.Kind.Slows(): // A job waits for a link rather than give up a last copy.
		limit += f.For
	}
	if expect.NextStepMS > 0 && r.Net > limit+time.Duration(1+r.Repeated)*stepTime {
		found = append(found, fmt.Sprintf("%v: recovery took %s; the limit is %v (expect.next_step)", r.Hit.Fault, formatRounded(r.Net), limit))
	}
	return found
}

// recoveries returns the recovery from each hit.
func (o *Observation) recoveries() []Recovery {
	byTask := map[string][]Trace{}
	for _, t := range o.Traces {
		byTask[t.Task] = append(byTask[t.Task], t)
	}
	all := make([]Recovery, len(o.Hits))
	for i := range slices.Backward(o.Hits) {
		r := o.recovery(o.Hits[i], byTask)
		r.LastCopy = o.lostLastCopy(i)
		if gang := o.gangAt(r.Hit.At); gang != nil {
			r.Redundant = !slices.ContainsFunc(gang.Copies, func(tasks []string) bool { return len(tasks) < 2 })
		}
		if i+1 < len(all) && all[i+1].Known && o.Hits[i+1].At.Before(r.Hit.At.Add(r.Took)) {
			r.Overlapped = true
			r.LastCopy = r.LastCopy || all[i+1].LastCopy
		}
		all[i] = r
	}
	for i := 1; i < len(all); i++ {
		all[i].LastCopy = all[i].LastCopy || (all[i-1].Overlapped && all[i-1].LastCopy)
	}
	return all
}

// VersionAt returns the latest version that any worker had reported by the given time.
func (o *Observation) VersionAt(at time.Time) (version uint64) {
	for _, t := range o.Traces {
		if !t.At.After(at) {
			version = max(version, t.Version)
		}
	}
	return version
}

// gangAt returns the gang that was in force at a time.
func (o *Observation) gangAt(at time.Time) *Gang {
	var found *Gang
	for i := range o.Gangs {
		if !o.Gangs[i].At.After(at) {
			found = &o.Gangs[i]
		}
	}
	return found
}

// lostLastCopy reports whether some partition had no responsive copy after hit i.
func (o *Observation) lostLastCopy(i int) bool {
	hit := o.Hits[i]
	gang := o.gangAt(hit.At)
	if gang == nil {
		return false
	}
	down := map[string]bool{}
	for _, h := range o.Hits[:i+1] {
		kind := h.Fault.Kind
		if kind.IsFatal() || ((kind == fault.Stop || kind == fault.Partition) && h.endTime().After(hit.At)) {
			down[h.Task] = true
		}
		for task, node := range gang.Nodes {
			if kind.IsFatal() && h.Fault.Role == fault.Agent && node == h.Node && !h.At.Before(gang.At) {
				down[task] = true // Tasks die with their agent.
			}
		}
	}
	return slices.ContainsFunc(gang.Copies, func(tasks []string) bool {
		return !slices.ContainsFunc(tasks, func(task string) bool { return !down[task] })
	})
}

// onsetDelay returns how long after a fault a worker may still receive an in-flight version. A Stop takes longer,
// because a helper process has to start and send the signal.
func onsetDelay(f Fault) time.Duration {
	const defaultDelay, startupDelay = 50 * time.Millisecond, 250 * time.Millisecond
	if f.Kind == fault.Stop {
		return max(defaultDelay, min(f.For, startupDelay))
	}
	return defaultDelay
}

// workerStall is the delay that a fault caused for one worker.
type workerStall struct {
	resumedAt, nextVersionAt time.Time // when it read any version again, and when it first read a new one
	prevVersion              uint64
	repeated                 int
}

// stallAfter derives a worker's stall from its traces. ok is false if the worker started after the hit, or exited
// before a new version.
func stallAfter(hit Hit, traces []Trace) (w workerStall, ok bool) {
	at := hit.At
	first := slices.IndexFunc(traces, func(t Trace) bool { return t.At.After(at) })
	if first <= 0 {
		return w, false
	}
	longest := -1
	gap := func(i int) time.Duration { return traces[i].At.Sub(traces[i].Since) }
	for i := first; i < len(traces) && !traces[i].Since.After(at.Add(onsetDelay(hit.Fault))); i++ {
		if traces[i].Version <= traces[i].Before {
			longest = i
			break
		}
		if longest < 0 || gap(i) > gap(longest) {
			longest = i
		}
	}
	if longest < 0 {
		return workerStall{resumedAt: at, nextVersionAt: at}, true
	}
	t := traces[longest]
	w = workerStall{resumedAt: t.At, prevVersion: t.Before}
	for _, later := range traces[longest:] {
		if later.Version > w.prevVersion {
			w.nextVersionAt = later.At
			return w, true
		}
		w.repeated = max(w.repeated, int(w.prevVersion-later.Version)+1)
	}
	return w, false
}

// recovery determines when the first new version appeared after a hit. It uses the traces of the surviving workers,
// which log every wait for a version and every repeated version. If there are none, it uses the first trace of a
// replacement worker.
func (o *Observation) recovery(hit Hit, byTask map[string][]Trace) Recovery {
	r := Recovery{Hit: hit}
	var earliest workerStall
	var successor *Trace
	for task, traces := range byTask {
		if first := &traces[0]; first.At.After(hit.At) && (successor == nil || first.At.Before(successor.At)) {
			successor = first
		}
		if task == hit.Task && hit.Fault.Kind.IsFatal() {
			continue
		}
		w, ok := stallAfter(hit, traces)
		if !o.Deterministic && !w.resumedAt.IsZero() { // A worker that takes over lagging replicas continues from their steps, which is not a repetition.
			w = workerStall{resumedAt: w.resumedAt, nextVersionAt: w.resumedAt}
			ok = true
		}
		if !ok {
			continue
		}
		if !r.Known || w.nextVersionAt.Before(earliest.nextVersionAt) {
			earliest = w
		}
		r.Known, r.Repeated = true, max(r.Repeated, w.repeated)
	}
	if successor != nil && !r.Known {
		r.Known = true
		earliest = workerStall{resumedAt: successor.At, nextVersionAt: successor.At}
		known := o.VersionAt(hit.At)
		if o.Deterministic {
			r.Repeated = int(known + 1 - min(successor.Version, known+1))
		}
	}
	if !r.Known {
		return r
	}
	r.Took, r.Replay = earliest.nextVersionAt.Sub(hit.At), earliest.nextVersionAt.Sub(earliest.resumedAt)
	r.Net = max(r.Took-overlap(o.Stalls, Interval{hit.At, earliest.nextVersionAt}), 0)
	return r
}

// overlap returns the total length of the parts of intervals that fall within in.
func overlap(intervals []Interval, in Interval) (sum time.Duration) {
	for _, i := range intervals {
		from, to := i.From, i.To
		if from.Before(in.From) {
			from = in.From
		}
		if to.After(in.To) {
			to = in.To
		}
		sum += max(to.Sub(from), 0)
	}
	return sum
}
