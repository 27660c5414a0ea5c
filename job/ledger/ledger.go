// Package ledger measures goodput by dividing a training job's wall time into productive time and kinds of overhead. It
// does no I/O. Start with Ledger.
//
// The worker with replica 0 records new versions (Publish), assignments (Assign) and other activity. A training step
// during a recovery is compared with its neighbors: their median duration counts as productive, and the excess as recovery.
// The time that undisturbed steps lose is measured by package profile; see Correct.
package ledger

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Category is a category of wall time.
type Category uint8

const (
	// Productive is time in steps that produced a new version.
	Productive Category = iota
	// Repeated is time in steps that were recomputed after a rollback.
	Repeated
	// Waiting is excess step time without a failure or a checkpoint.
	Waiting
	// Checkpoint is time in which a checkpoint held up the worker.
	Checkpoint
	// Recovery is excess step time after a process was lost.
	Recovery
	// NumParts is the number of categories.
	NumParts
)

var partNames = [NumParts]string{"productive", "repeated", "waiting", "checkpoint", "recovery"}

func (p Category) String() string { return partNames[p] }

const (
	// window is the number of intervals on each side of an interval that define the typical step time.
	window = 8
	// Intervals shorter than minInterval are merged, because the times of very short steps are noisy.
	minInterval = 100 * time.Millisecond
	// slowFactor is the multiple of the typical step time above which a step counts as delayed.
	slowFactor = 2
	// maxCauses bounds the number of causes. The most expensive ones are kept.
	maxCauses = 64
	format    = 1
	// slowSteps is the reason for excess time without a known cause.
	slowSteps = "steps took much longer than usual"
)

// Ledger accounts for the wall time up to some version. The zero value describes a job that has not started. The field
// names are part of the stored format.
type Ledger struct {
	// At is the end of the accounted time. Version was the latest then, and Furthest is the highest ever published.
	At                time.Time
	Version, Furthest uint64
	// Parts and Causes cover the classified intervals. Open has the latest intervals, which need more successors before
	// they can be classified.
	Parts  [NumParts]time.Duration
	Causes []Cause
	Open   []Interval
	// Paces has the time per version of the undisturbed intervals just before Open.
	Paces []time.Duration
	// Tasks has the IDs of the processes with replicas or partitions. Lineage is the lineage of Version.
	Tasks   []string
	Lineage uint32
	// Next is the interval in progress.
	Next Interval
	// Preemptions is the workflow step's preemption count when its current processes started.
	Preemptions uint32 `json:",omitempty"`
}

// Interval is the time between two published versions.
type Interval struct {
	Took time.Duration
	// Versions counts the versions produced in the interval, and Again those that were recomputed.
	Versions, Again uint64
	// Work is useful time spent outside training steps.
	Work time.Duration
	// Saving is time spent on checkpoints.
	Saving time.Duration `json:",omitempty"`
	// Part and Reason explain any excess time. Part is Productive if no cause is known.
	Part   Category
	Reason string
	Task   string
}

// Cause is a reason for lost time.
type Cause struct {
	Part   Category
	Reason string
	// Task is the process that was lost, if any.
	Task  string
	Took  time.Duration
	Times int
}

// Begin starts the clock. It is called at the first assignment, and again in each later attempt of the workflow step.
func (l *Ledger) Begin(now time.Time) {
	l.At = now
	l.Next = Interval{Part: Waiting, Reason: "training started"}
	if l.Furthest > 0 {
		l.Next = Interval{Part: Recovery, Reason: "the step was retried"}
	}
}

// Resume records a restart after a preemption. The time since the last version counts as waiting for capacity.
func (l *Ledger) Resume(preemptions uint32) {
	l.Preemptions = preemptions
	l.Tasks = nil
	l.Next = Interval{Part: Waiting, Reason: "the training job was preempted"}
}

// Assign records an assignment. A process that no longer has work becomes the cause of excess time in the current or
// the previous interval. A new lineage rolls Version back.
func (l *Ledger) Assign(a *weirv1.Assignment) {
	l.assign(a, l.Furthest > 0 || a.GetRestore().GetVersion() > 0)
}

// TakeOver is Assign for a ledger that another worker has stored. That worker had begun to train, even if the ledger has
// no version yet.
func (l *Ledger) TakeOver(a *weirv1.Assignment) { l.assign(a, true) }

func (l *Ledger) assign(a *weirv1.Assignment, hasStarted bool) {
	tasks := activeTasks(a)
	for _, task := range l.Tasks {
		switch {
		case slices.Contains(tasks, task):
		case !hasStarted: // Nothing is lost yet. Servers are replaced to fit the model.
		case a.GetLineage() == l.Lineage && isScaledAway(a, task):
			l.setCause(Waiting, "partitions moved to fewer servers", "")
		default:
			l.setCause(Recovery, nameOf(task)+" dropped out", task)
		}
	}
	l.Tasks = tasks
	if a.GetLineage() != l.Lineage {
		l.Lineage = a.GetLineage()
		l.Version = min(l.Version, a.GetRestore().GetVersion())
	}
}

// isScaledAway reports whether task is a server whose slot was removed from an otherwise complete gang.
func isScaledAway(a *weirv1.Assignment, task string) bool {
	sameSlot := func(m *weirv1.Member) bool { return nameOf(m.GetTaskId()) == nameOf(task) }
	return len(a.GetCopies()) > 0 && a.GetShortSince() == nil && strings.HasPrefix(nameOf(task), "server ") && !slices.ContainsFunc(a.GetServers(), sameSlot)
}

// activeTasks returns the processes that a training step depends on.
func activeTasks(a *weirv1.Assignment) (tasks []string) {
	for _, member := range a.GetWorkers() {
		if len(member.GetIndices()) > 0 {
			tasks = append(tasks, member.GetTaskId())
		}
	}
	for i, member := range a.GetServers() {
		hasCopy := func(c *weirv1.Copies) bool { return slices.Contains(c.GetListed(), uint32(i)) }
		if len(member.GetIndices()) > 0 || slices.ContainsFunc(a.GetCopies(), hasCopy) {
			tasks = append(tasks, member.GetTaskId())
		}
	}
	return tasks
}

// Save records time in which a checkpoint held up the worker.
func (l *Ledger) Save(elapsed time.Duration) { l.Next.Saving += max(elapsed, 0) }

// Work records useful time outside training steps, such as an evaluation.
func (l *Ledger) Work(elapsed time.Duration) { l.Next.Work += max(elapsed, 0) }

func (l *Ledger) setCause(part Category, reason, task string) {
	l.Next.Part = part
	l.Next.Reason = reason
	l.Next.Task = task
	if n := len(l.Open); n > 0 && l.Open[n-1].Part < part { // The assignment may arrive after the version that it delayed.
		last := &l.Open[n-1]
		last.Part = part
		last.Reason = reason
		last.Task = task
	}
}

// Publish records that a version was published.
func (l *Ledger) Publish(version uint64, now time.Time) {
	if version <= l.Version {
		return
	}
	i := l.Next
	i.Took = max(now.Sub(l.At), 0)
	i.Versions = version - l.Version
	i.Again = min(max(l.Furthest, l.Version)-l.Version, i.Versions)
	l.At = l.At.Add(i.Took)
	l.Version = version
	l.Furthest = max(l.Furthest, version)
	l.Next = Interval{}
	if l.extend(i) {
		return
	}
	l.Open = append(l.Open, i)
	if len(l.Open) > window {
		l.closeOldest()
	}
}

// extend merges i into a short open interval of the same category, and reports whether it found one.
func (l *Ledger) extend(i Interval) bool {
	if i.Part != Productive {
		return false
	}
	for index := range l.Open {
		if o := &l.Open[index]; o.Part == i.Part && o.Took-o.Work < minInterval {
			o.Took += i.Took
			o.Work += i.Work
			o.Versions += i.Versions
			o.Again += i.Again
			o.Saving += i.Saving
			return true
		}
	}
	return false
}

// closeOldest classifies the oldest open interval.
func (l *Ledger) closeOldest() {
	i := l.Open[0]
	l.classify(i, l.typicalTimePerVersion())
	l.Open = slices.Delete(l.Open, 0, 1)
	if i.Part == Productive {
		l.Paces = append(l.Paces, i.timePerVersion())
		if len(l.Paces) > window {
			l.Paces = slices.Delete(l.Paces, 0, 1)
		}
	}
}

// timePerVersion returns the time per version.
func (i *Interval) timePerVersion() time.Duration {
	return max(i.Took-i.Work-i.Saving, 0) / time.Duration(i.Versions)
}

// typicalTimePerVersion returns the median pace around the oldest open interval. It uses only undisturbed intervals, if
// there are any.
func (l *Ledger) typicalTimePerVersion() time.Duration {
	paces := slices.Clone(l.Paces)
	for i := range l.Open {
		if l.Open[i].Part == Productive {
			paces = append(paces, l.Open[i].timePerVersion())
		}
	}
	if len(paces) == 0 {
		for i := range l.Open {
			paces = append(paces, l.Open[i].timePerVersion())
		}
	}
	slices.Sort(paces)
	return paces[(len(paces)-1)/2]
}

// classify divides an interval into productive, repeated and lost time.
func (l *Ledger) classify(i Interval, typical time.Duration) {
	work := min(i.Work, i.Took)
	saving := min(i.Saving, i.Took-work)
	steps := i.Took - work - saving
	l.Parts[Checkpoint] += saving
	if saving > 0 {
		l.addCause(Interval{Part: Checkpoint, Reason: "a checkpoint was written"}, saving)
	}
	useful := steps
	if i.Part != Productive || typical*slowFactor < i.timePerVersion() {
		if expected := float64(typical) * float64(i.Versions); expected < float64(steps) {
			useful = time.Duration(expected)
		}
	}
	repeated := time.Duration(float64(useful) * (float64(i.Again) / float64(i.Versions)))
	l.Parts[Repeated] += repeated
	l.Parts[Productive] += work + useful - repeated
	if lost := steps - useful; lost > 0 {
		if i.Part == Productive {
			i.Part = Waiting
			i.Reason = slowSteps
		}
		l.Parts[i.Part] += lost
		l.addCause(i, lost)
	}
}

func (l *Ledger) addCause(i Interval, lost time.Duration) {
	at := slices.IndexFunc(l.Causes, func(c Cause) bool { return c.Part == i.Part && c.Reason == i.Reason && c.Task == i.Task })
	if at < 0 {
		at = len(l.Causes)
		l.Causes = append(l.Causes, Cause{Part: i.Part, Reason: i.Reason, Task: i.Task})
	}
	c := &l.Causes[at]
	c.Took += lost
	if i.Task == "" || c.Times == 0 { // One failure may delay several versions but counts once.
		c.Times++
	}
	if len(l.Causes) > maxCauses {
		shortest := slices.IndexFunc(l.Causes, func(c Cause) bool {
			return c.Took == slices.MinFunc(l.Causes, func(a, b Cause) int { return cmp.Compare(a.Took, b.Took) }).Took
		})
		l.Causes = slices.Delete(l.Causes, shortest, shortest+1)
	}
}

// Finalized returns a copy of the ledger in which the open intervals are classified too.
func (l *Ledger) Finalized() *Ledger {
	all := l.clone()
	for len(all.Open) > 0 {
		all.closeOldest()
	}
	slices.SortStableFunc(all.Causes, func(a, b Cause) int { return cmp.Compare(b.Took, a.Took) })
	return all
}

func (l *Ledger) clone() *Ledger {
	c := *l
	c.Causes = slices.Clone(l.Causes)
	c.Open = slices.Clone(l.Open)
	c.Paces = slices.Clone(l.Paces)
	return &c
}

// Total returns the accounted time.
func (l *Ledger) Total() (sum time.Duration) {
	for _, elapsed := range l.Parts {
		sum += elapsed
	}
	for i := range l.Open {
		sum += l.Open[i].Took
	}
	return sum
}

// storedLedger is the JSON format of a ledger in the blob store.
type storedLedger struct {
	Format int     `json:"format"`
	Ledger *Ledger `json:"ledger"`
}

// Encode serializes the ledger so that another worker can continue it.
func (l *Ledger) Encode() ([]byte, error) { return json.Marshal(storedLedger{format, l}) }

// Decode parses the output of Encode.
func Decode(content []byte) (*Ledger, error) {
	var s storedLedger
	if err := json.Unmarshal(content, &s); err != nil {
		return nil, fmt.Errorf("ledger: %w", err)
	}
	if s.Format != format || s.Ledger == nil {
		return nil, fmt.Errorf("ledger: unsupported format %d: this release supports format %d", s.Format, format)
	}
	return s.Ledger, s.Ledger.validate()
}

// validate rejects inconsistent values, so that a corrupt ledger cannot cause a panic.
func (l *Ledger) validate() error {
	invalid := len(l.Open) > window || len(l.Paces) > window || l.Version > l.Furthest
	for _, i := range append(slices.Clone(l.Open), l.Next) {
		invalid = invalid || i.Part >= NumParts || i.Took < 0 || i.Work < 0 || i.Saving < 0 || i.Again > i.Versions
	}
	for i := range l.Open {
		invalid = invalid || l.Open[i].Versions == 0
	}
	for _, c := range l.Causes {
		invalid = invalid || c.Part >= NumParts
	}
	if invalid {
		return fmt.Errorf("ledger: damaged data")
	}
	return nil
}
