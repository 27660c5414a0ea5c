package kubernetes

import (
	"cmp"
	"fmt"
	"time"
)

// gang is a set of pods that must start together. Kubernetes schedules pods individually, so two gangs could deadlock
// with half of the nodes each. No task therefore starts until all pods are scheduled, and a gang that stays partially
// scheduled releases its pods and backs off.
//
// A scheduled pod cannot start until the Secret with its order exists.
type gang struct {
	members []member
	// scheduled is the number of pods that have a node, and since is when it last changed.
	placed int
	since  time.Time
	// retryAt is when to recreate the pods; zero while they exist.
	retryAt time.Time
	tries   int
	reason  string // the scheduler's most recent reason
}

// member is one pod of a gang.
type member struct {
	taskID   string
	name     string
	manifest object
	order    []byte
	uid      string // empty while the pod does not exist
}

const (
	// partialTimeout is how long a partially scheduled gang keeps its nodes without progress.
	patience = time.Minute
	// The backoff after a gang has released its pods doubles from minBackoff to maxBackoff.
	firstRetry, lastRetry = 15 * time.Second, 5 * time.Minute
)

// action is the next thing to do for a gang.
type step int

const (
	rest     step = iota
	begin         // all pods are scheduled
	giveBack      // delete the pods
	again         // create the pods again
)

// nextAction decides what to do for the gang, given all pods by uid.
func (g *gang) next(pods map[string]pod, now time.Time) step {
	if !g.retryAt.IsZero() {
		if now.Before(g.retryAt) {
			return rest
		}
		for _, p := range pods { // the old pods keep their names until they are gone
			for _, m := range g.members {
				if p.Metadata.Name == m.name {
					return rest
				}
			}
		}
		return again
	}
	placed, lost, reason := 0, false, ""
	for _, m := range g.members {
		p, ok := pods[m.uid]
		if !ok {
			lost = true // or the watch has not reported it yet
			continue
		}
		if p.Metadata.DeletedAt != nil || p.ended() {
			g.reason = cmp.Or(p.taken(), "a pod exited")
			return giveBack
		}
		if p.placed() {
			placed++
		} else {
			reason = cmp.Or(reason, p.waits())
		}
	}
	if placed != g.placed || g.since.IsZero() {
		g.placed, g.since = placed, now
	}
	if placed == len(g.members) {
		return begin
	}
	if reason != "" {
		g.reason = reason
	}
	if (placed > 0 || lost) && now.Sub(g.since) >= patience {
		return giveBack
	}
	return rest
}

// backOff records that the pods were deleted. jitter, from 0 to 1, spreads out the retries of gangs that back off
// together.
func (g *gang) retry(now time.Time, share float64) {
	pause := min(firstRetry<<min(g.tries, 10), lastRetry)
	g.tries++
	g.retryAt = now.Add(pause/2 + time.Duration(share*float64(pause)))
	g.placed, g.since = 0, time.Time{}
	for i := range g.members {
		g.members[i].uid = ""
	}
}

// waitReason explains to the user why the gang has not started.
func (g *gang) waits() string {
	if !g.retryAt.IsZero() {
		return "the gang was only partially scheduled, so it released its pods and will retry: " + g.reason
	}
	if g.placed > 0 {
		return fmt.Sprintf("%d of %d pods are scheduled: %s", g.placed, len(g.members), g.reason)
	}
	return g.reason
}
