package kubernetes

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weir-ml/weir/internal/wait/backoff"
)

// gang is a set of pods that must start together. Kubernetes schedules pods individually, so two gangs could deadlock
// with half of the nodes each. No task therefore starts until all pods are scheduled, and a gang that stays partially
// scheduled releases its pods and backs off.
//
// A scheduled pod cannot start until the Secret with its order exists.
type gang struct {
	members []member
	// numScheduled is the number of pods that have a node, and changedAt is when it last changed.
	numScheduled int
	changedAt    time.Time
	// retryAt is when to recreate the pods; zero while they exist.
	retryAt  time.Time
	attempts int
	reason   string // the scheduler's most recent reason
}

// member is one pod of a gang.
type member struct {
	taskID   string
	name     string
	manifest podManifest
	secret   map[string][]byte // the data of its Secret
	uid      string            // empty while the pod does not exist
}

// partialTimeout is how long a partially scheduled gang keeps its nodes without progress.
const partialTimeout = time.Minute

// releaseBackoff is the delay after a gang has released its pods.
var releaseBackoff = backoff.Exponential{Initial: 15 * time.Second, Max: 5 * time.Minute}

// action is the next thing to do for a gang.
type action int

const (
	actionNone     action = iota
	actionStart           // all pods are scheduled
	actionRelease         // delete the pods
	actionRecreate        // create the pods again
)

// nextAction decides what to do for the gang, given all pods by uid.
func (g *gang) nextAction(pods map[string]pod, now time.Time) action {
	if !g.retryAt.IsZero() {
		if now.Before(g.retryAt) {
			return actionNone
		}
		for _, p := range pods { // the old pods keep their names until they are gone
			for _, m := range g.members {
				if p.Metadata.Name == m.name {
					return actionNone
				}
			}
		}
		return actionRecreate
	}
	numScheduled, lost, reason := 0, false, ""
	for _, m := range g.members {
		p, ok := pods[m.uid]
		if !ok {
			lost = true // or the watch has not reported it yet
			continue
		}
		if p.Metadata.DeletedAt != nil || p.hasEnded() {
			g.reason = cmp.Or(p.disruptionReason(), "a pod exited")
			return actionRelease
		}
		if p.isScheduled() {
			numScheduled++
		} else {
			reason = cmp.Or(reason, p.waitReason(event{}))
		}
	}
	if numScheduled != g.numScheduled || g.changedAt.IsZero() {
		g.numScheduled, g.changedAt = numScheduled, now
	}
	if numScheduled == len(g.members) {
		return actionStart
	}
	g.reason = cmp.Or(reason, g.reason)
	if (numScheduled > 0 || lost) && now.Sub(g.changedAt) >= partialTimeout {
		return actionRelease
	}
	return actionNone
}

// backOff records that the pods were deleted. jitter, from 0 to 1, spreads out the retries of gangs that back off
// together.
func (g *gang) backOff(now time.Time, jitter float64) {
	g.attempts++
	delay := releaseBackoff.Delay(g.attempts)
	g.retryAt = now.Add(delay/2 + time.Duration(jitter*float64(delay)))
	g.numScheduled, g.changedAt = 0, time.Time{}
	for i := range g.members {
		g.members[i].uid = ""
	}
}

// waitReason explains to the user why the gang has not started.
func (g *gang) waitReason() string {
	if !g.retryAt.IsZero() {
		return "the gang was only partially scheduled, so it released its pods and will retry: " + g.reason
	}
	if g.numScheduled > 0 {
		return fmt.Sprintf("%d of %d pods are scheduled: %s", g.numScheduled, len(g.members), g.reason)
	}
	return g.reason
}
