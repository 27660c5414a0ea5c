package worker

import (
	"math"
	"path"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

const (
	// maxCheckpointInterval bounds the work that a failure can lose.
	maxCheckpointInterval = time.Minute
	// defaultMTBF is the assumed mean time between failures before the first failure, and defaultCheckpointCost the
	// assumed cost before the first checkpoint.
	defaultMTBF           = time.Hour
	defaultCheckpointCost = 10 * time.Millisecond
	// minGapFactor is the minimum interval between checkpoints, as a multiple of their cost, when replication makes
	// failures lossless. It limits checkpoints to 1% of the time, even on a machine that cannot train while it writes
	// one.
	minGapFactor = 100
)

// checkpointTimer decides when the next checkpoint is due.
type checkpointTimer struct {
	startTime  time.Time     // start of the workflow step
	last       time.Time     // when the newest checkpoint was requested, or training resumed from one
	cost       time.Duration // time from request to commit; 0 before the first checkpoint
	failures   int           // task failures since began
	replicated bool          // every partition has a backup, so a failure loses nothing
}

// interval returns the checkpoint interval that balances checkpoint cost against work repeated after failures (Young
// 1974).
func (t *checkpointTimer) interval(now time.Time) time.Duration {
	mtbf, cost := defaultMTBF, defaultCheckpointCost
	if t.failures > 0 && !t.replicated {
		mtbf = now.Sub(t.startTime) / time.Duration(t.failures)
	}
	if t.cost > 0 {
		cost = t.cost
	}
	return min(time.Duration(math.Sqrt(2*float64(cost)*float64(max(mtbf, 0)))), maxCheckpointInterval)
}

func (t *checkpointTimer) isDue(now time.Time) bool { return now.Sub(t.last) >= t.interval(now) }

// allowsPeriodic reports whether to checkpoint at a multiple of checkpoint_every. An explicit setting is always
// honored. The default is subject to minGapFactor if all partitions are replicated.
func (t *checkpointTimer) allowsPeriodic(interval int, now time.Time) bool {
	return interval != workflow.DefaultCheckpointEvery || !t.replicated || now.Sub(t.last) >= minGapFactor*t.cost
}

// observeAssignment updates the failure count and replication status. A task ID ends in the task's incarnation, which
// also counts restarts after preemptions.
func (t *checkpointTimer) observeAssignment(a *weirv1.Assignment) {
	t.failures, t.replicated = -int(a.GetPreemptions()), len(a.GetCopies()) > 0
	for _, copies := range a.GetCopies() {
		t.replicated = t.replicated && len(copies.GetListed()) > 1
	}
	for _, members := range [][]*weirv1.Member{a.GetWorkers(), a.GetServers()} {
		for _, member := range members {
			if incarnation, err := strconv.Atoi(path.Base(member.GetTaskId())); err == nil {
				t.failures += incarnation - 1
			}
		}
	}
}

// recordRequest records that a checkpoint has started.
func (t *checkpointTimer) recordRequest(now time.Time) { t.last = now }

// recordCommit records when the last requested checkpoint was committed.
func (t *checkpointTimer) recordCommit(at time.Time) {
	if at.After(t.last) {
		t.cost = at.Sub(t.last)
	}
}
