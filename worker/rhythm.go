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
	// longestPause between two checkpoints is what a death costs at most.
	longestPause = time.Minute
	// usualLife is taken for the mean time between deaths before there was one, and usualCost for what a checkpoint costs before the first.
	usualLife = time.Hour
	usualCost = 10 * time.Millisecond
	// leastGap is how many times its cost lies between two checkpoints where a death loses nothing. So they take 1 % of the time at most, also
	// on a machine that trains no step meanwhile.
	leastGap = 100
)

// rhythm says when a training has trained for long enough since its last checkpoint.
type rhythm struct {
	began  time.Time     // the training's step
	last   time.Time     // when the newest checkpoint was wished for, or a worker went on from one
	cost   time.Duration // from there to its commitment; 0 before the first
	deaths int           // of processes, since began
	copied bool          // a death loses nothing: every partition has a second copy
}

// pause between two checkpoints loses as much time by them as by what is repeated after deaths (Young 1974).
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

// affords reports whether a checkpoint is taken at a version that checkpoint_every divides. Whoever has chosen that distance gets it. At the
// default, where a death loses nothing, it has to take a small part of the time since the last one.
func (r *rhythm) affords(every int, now time.Time) bool {
	return every != workflow.DefaultCheckpointEvery || !r.copied || now.Sub(r.last) >= leastGap*r.cost
}

// follow notes an assignment. The names of tasks count how often each was replaced, also after preemptions.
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

// frozen notes that a checkpoint is on its way.
func (r *rhythm) frozen(now time.Time) { r.last = now }

// committed notes when the last one that was on its way was there.
func (r *rhythm) committed(at time.Time) {
	if at.After(r.last) {
		r.cost = at.Sub(r.last)
	}
}
