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
	longestPause = time.Minute
	// defaultMTBF is the assumed mean time between failures before the first failure, and defaultCheckpointCost the
	// assumed cost before the first checkpoint.
	usualLife = time.Hour
	usualCost = 10 * time.Millisecond
	// minGapFactor is the minimum interval between checkpoints, as a multiple of their cost, when replication makes
	// failures lossless. It limits checkpoints to 1% of the time, even on a machine that cannot train while it writes
	// one.
	leastGap = 100
)

// checkpointTimer decides when the next checkpoint is due.
type rhythm struct {
	began  time.Time     // start of the workflow step
	last   time.Time     // when the newest checkpoint was requested, or training resumed from one
	cost   time.Duration // time from request to commit; 0 before the first checkpoint
	deaths int           // task failures since began
	copied bool          // every partition has a backup, so a failure loses nothing
}

// interval returns the checkpoint interval that balances checkpoint cost against work repeated after failures (Young
// 1974).
func (r *rhythm) pause(now time.Time) time.Duration {
	life, cost := usualLife, usualCost
	if r.deaths > 0 && !r.copied {
		life = now.Sub(r.began) / time.Duration(r.deaths)
	}
	if r.cost > 0 {
		cost = r.cost
	}
	return min(time.Duration(math.Sqrt(2*float64(cost)*float64(max(life, 0)))), longestPause)
}

func (r *rhythm) due(now time.Time) bool { return now.Sub(r.last) >= r.pause(now) }

// allowsPeriodic reports whether to checkpoint at a multiple of checkpoint_every. An explicit setting is always
// honored. The default is subject to minGapFactor if all partitions are replicated.
func (r *rhythm) affords(every int, now time.Time) bool {
	return every != workflow.DefaultCheckpointEvery || !r.copied || now.Sub(r.last) >= leastGap*r.cost
}

// observeAssignment updates the failure count and replication status. A task ID ends in the task's incarnation, which
// also counts restarts after preemptions.
func (r *rhythm) follow(a *weirv1.Assignment) {
	r.deaths, r.copied = -int(a.GetPreemptions()), len(a.GetCopies()) > 0
	for _, copies := range a.GetCopies() {
		r.copied = r.copied && len(copies.GetListed()) > 1
	}
	for _, members := range [][]*weirv1.Member{a.GetWorkers(), a.GetServers()} {
		for _, member := range members {
			if incarnation, err := strconv.Atoi(path.Base(member.GetTaskId())); err == nil {
				r.deaths += incarnation - 1
			}
		}
	}
}

// recordRequest records that a checkpoint has started.
func (r *rhythm) frozen(now time.Time) { r.last = now }

// recordCommit records when the last requested checkpoint was committed.
func (r *rhythm) committed(at time.Time) {
	if at.After(r.last) {
		r.cost = at.Sub(r.last)
	}
}
