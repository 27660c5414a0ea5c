package worker

import (
	"math"
	"path"
	"slices"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

const (
	// cheapInterval bounds the work that a failure can lose if checkpoints are cheap, and costlyInterval otherwise.
	cheapInterval, costlyInterval = time.Minute, 10 * time.Minute
	// costlyGapFactor is the interval between costly checkpoints, as a multiple of their cost. It limits them to 2.5% of
	// the time. A checkpoint is costly if that interval exceeds cheapInterval.
	costlyGapFactor = 40
	// checkpointBytesPerSecond is about what one core copies, hashes, compresses and writes.
	checkpointBytesPerSecond = 128 << 20
	// defaultMTBF is the assumed mean time between failures before the first failure, and defaultCheckpointCost the
	// assumed cost before the first checkpoint.
	defaultMTBF           = time.Hour
	defaultCheckpointCost = 10 * time.Millisecond
	// minGapFactor is the minimum interval between the checkpoints of the default checkpoint_every, as a multiple of their
	// cost. It limits them to 1% of the time, even on a machine that cannot train while it writes one.
	minGapFactor = 100
)

// checkpointTimer decides when the next checkpoint is due (H7).
type checkpointTimer struct {
	every      int           // checkpoint_every
	isWritten  bool          // the workflow explicitly sets checkpoint_every to its default value
	fixed      time.Duration // checkpoint_interval; 0 if it is not set
	stateBytes int           // size of the dense parameters and their optimizer state
	rowBytes   uint64        // estimated size of the embedding rows

	startTime    time.Time     // start of the workflow step
	resumed      time.Time     // when this worker joined the current lineage
	last         time.Time     // when the newest checkpoint was requested, or training resumed from one
	cost         time.Duration // time from request to commit; 0 before the first checkpoint
	previousCost time.Duration // cost of the preceding checkpoint
	isTimed      bool          // cost was measured for the newest checkpoint
	failures     int           // task failures since startTime
	rollbacks    int           // lineages before the current one
	replicated   bool          // every partition has a backup, so a failure loses nothing

	hasRepeatedFailures bool // some process has been replaced more than once
	hasStarted          bool // this worker has seen the job's first training step
	// These preceded that step, and are omitted from failures and rollbacks.
	startupFailures, startupRollbacks int
}

// costlyGap returns the interval that bounds the share of time spent on costly checkpoints, or 0 if checkpoints are
// cheap. Their CPU time is estimated from the size of the state, because parallel servers hide a part of that time. Slow
// storage shows in the time to commit, which counts only if two consecutive commits are slow, because an election also
// delays a commit.
func (t *checkpointTimer) costlyGap() time.Duration {
	if gap := costlyGapFactor * max(timeToWrite(uint64(t.stateBytes)), min(t.cost, t.previousCost)); gap > cheapInterval {
		return min(gap, costlyInterval)
	}
	return 0
}

func timeToWrite(bytes uint64) time.Duration {
	return time.Duration(float64(bytes) / checkpointBytesPerSecond * float64(time.Second))
}

// expectedCost returns the cost of the last checkpoint, or an estimate for the first. Only that one writes all rows.
func (t *checkpointTimer) expectedCost() time.Duration {
	if t.cost > 0 {
		return t.cost
	}
	return max(defaultCheckpointCost, min(timeToWrite(t.rowBytes), costlyInterval), t.costlyGap()/costlyGapFactor)
}

// interval returns the time from one checkpoint to the next.
func (t *checkpointTimer) interval(now time.Time) time.Duration {
	gap := t.costlyGap()
	switch {
	case t.fixed > 0:
		return t.fixed
	case gap == 0:
		return t.balancedInterval(now)
	case t.failures <= 0:
		return gap
	}
	// A job that fails more often than gap would never save its progress, so the interval starts short and doubles. One
	// rollback is no sign of frequent failures.
	first := cheapInterval
	if t.rollbacks > 1 {
		first = t.balancedInterval(now)
	}
	return min(max(first, t.last.Sub(t.resumed)), gap)
}

// balancedInterval returns the interval that balances checkpoint cost against work repeated after failures (Young 1974).
func (t *checkpointTimer) balancedInterval(now time.Time) time.Duration {
	mtbf := defaultMTBF
	if t.failures > 0 && !t.replicated {
		mtbf = now.Sub(t.startTime) / time.Duration(t.failures)
	}
	return min(time.Duration(math.Sqrt(2*float64(t.expectedCost())*float64(max(mtbf, 0)))), cheapInterval)
}

func (t *checkpointTimer) isDue(now time.Time) bool { return now.Sub(t.last) >= t.interval(now) }

// allowsPeriodic reports whether to checkpoint at a multiple of checkpoint_every. If the workflow omits that setting,
// checkpoint_interval or the interval for costly checkpoints takes precedence, and minGapFactor applies. If the workflow
// states the default value, minGapFactor applies only while all partitions are replicated.
func (t *checkpointTimer) allowsPeriodic(now time.Time) bool {
	if t.every != workflow.DefaultCheckpointEvery {
		return true
	}
	if t.isWritten {
		return !t.replicated || now.Sub(t.last) >= minGapFactor*t.cost
	}
	return t.fixed == 0 && t.costlyGap() == 0 && now.Sub(t.last) >= minGapFactor*max(t.expectedCost(), defaultCheckpointCost)
}

// resume records that this worker has joined a lineage.
func (t *checkpointTimer) resume(now time.Time) { t.resumed, t.last = now, now }

// recordFirstStep records that the job has completed its first training step. Until then, each process of a large model
// restarts once to get more memory, which predicts no failure. A job that keeps starting over is not excused.
func (t *checkpointTimer) recordFirstStep() {
	if !t.hasStarted && !t.hasRepeatedFailures && t.costlyGap() > 0 {
		t.startupFailures, t.failures = t.failures, 0
		t.startupRollbacks, t.rollbacks = t.rollbacks, 0
	}
	t.hasStarted = true
}

// observeAssignment updates the failure count and replication status. A task ID ends in the task's incarnation, which
// also counts restarts after preemptions.
func (t *checkpointTimer) observeAssignment(a *weirv1.Assignment) {
	t.failures = -int(a.GetPreemptions()) - t.startupFailures
	t.rollbacks = int(a.GetLineage()) - 1 - t.startupRollbacks
	t.replicated = len(a.GetCopies()) > 0
	for _, copies := range a.GetCopies() {
		t.replicated = t.replicated && len(copies.GetListed()) > 1
	}
	for _, task := range slices.Compact(slices.Sorted(slices.Values(taskIDs(a)))) { // A hosting worker is listed twice.
		if incarnation, err := strconv.Atoi(path.Base(task)); err == nil {
			t.failures += incarnation - 1
			t.hasRepeatedFailures = t.hasRepeatedFailures || incarnation > 2
		}
	}
}

// recordRequest records that a checkpoint has started.
func (t *checkpointTimer) recordRequest(now time.Time) { t.last, t.isTimed = now, false }

// recordCommit records when the last requested checkpoint was committed.
func (t *checkpointTimer) recordCommit(at time.Time) {
	if at.After(t.last) && !t.isTimed {
		t.previousCost, t.cost, t.isTimed = t.cost, at.Sub(t.last), true
	}
}
