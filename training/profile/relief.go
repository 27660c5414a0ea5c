package profile

import (
	"cmp"
	"fmt"
	"math"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

const (
	// steadyWindows is the number of consecutive windows that must call for a change (TM6).
	steadyWindows = 3
	// A straggler has recovered below recoveredFactor times the median pace.
	recoveredFactor = 1.2
	// minGain is the fraction of a step that moving replicas must be predicted to save.
	minGain = 0.1
	// A worker keeps its limit for at least firstHold, and twice as long after each relapse, up to maxHold.
	firstHold, maxHold = 30 * time.Second, time.Hour
	// moveInterval prevents constant moves of a slot that is slow on every node.
	moveInterval = 10 * time.Minute
)

// Member is a process in the current assignment.
type Member struct {
	Slot
	TaskID, Node string
	// Replicas is the number of replicas that a worker computes.
	Replicas  int
	Straggler *weirv1.Straggler
}

// Relief decides which processes are stragglers, and how many replicas they keep. The zero value has seen no window.
type Relief struct{ slots map[Slot]*history }

type history struct {
	// streak counts the consecutive windows in which the process seemed slow. A negative streak counts windows in which
	// it seemed recovered.
	streak             int
	hold               time.Duration
	changedAt, movedAt time.Time
	// limitedPace is the process's pace in the first window after the last change; 0 before that window.
	limitedPace float64
}

// count extends the streak in the given direction, and reports whether it is long enough.
func (h *history) count(direction int) bool {
	if h.streak*direction <= 0 {
		h.streak = 0
	}
	h.streak += direction
	return h.streak*direction >= steadyWindows
}

// Decide is called with each window. It returns the changes to commit.
func (r *Relief) Decide(a *Analysis, members []Member, now time.Time) (changes []*weirv1.StragglerChange) {
	if r.slots == nil {
		r.slots = make(map[Slot]*history)
	}
	type place struct {
		Slot
		node string
	}
	samples := make(map[place]*sample)
	findings := make(map[*sample]finding)
	reporting := 0
	for _, s := range a.all {
		samples[place{s.process.slot(), s.process.Node}] = s
	}
	for _, f := range a.stragglers() {
		findings[f.culprit] = f
	}
	for _, m := range members {
		if m.Replicas > 0 {
			reporting++
		}
	}
	canRebalance := !a.job.KeepsReplicas && !a.job.IsModelParallel && reporting == len(a.workers)
	for _, m := range members {
		s := samples[place{m.Slot, m.Node}]
		if s == nil || s.seconds == 0 {
			continue
		}
		if r.slots[m.Slot] == nil {
			r.slots[m.Slot] = &history{hold: firstHold / 2}
		}
		h, f := r.slots[m.Slot], findings[s]
		h.limitedPace = cmp.Or(h.limitedPace, s.pace)
		next := &weirv1.Straggler{Moves: m.Straggler.GetMoves()}
		if f.cause == CauseSlowWorker && canRebalance {
			next.ReplicaLimit = a.bestLimit(s, m.Replicas)
		}
		switch {
		case f.culprit != nil && (m.Straggler == nil || next.ReplicaLimit != nil):
			if !h.count(1) {
				continue
			}
			if m.Straggler == nil {
				h.hold = min(2*h.hold, maxHold)
			}
			if next.ReplicaLimit != nil && now.Sub(h.movedAt) >= moveInterval {
				next.Moves, h.movedAt = true, now
			}
			changes = append(changes, &weirv1.StragglerChange{TaskId: m.TaskID, Straggler: next, Reason: f.problem})
		case f.culprit == nil && m.Straggler != nil && a.seemsRecovered(s, m, h):
			if !h.count(-1) || now.Sub(h.changedAt) < h.hold {
				continue
			}
			reason := s.name() + " is no longer slow"
			if !m.IsServer && m.Replicas == 0 {
				reason = fmt.Sprintf("%s is tried again after %v", s.name(), h.hold)
			}
			changes = append(changes, &weirv1.StragglerChange{TaskId: m.TaskID, Reason: reason})
		default:
			h.streak = 0
			continue
		}
		h.streak, h.changedAt, h.limitedPace = 0, now, 0
	}
	return changes
}

// seemsRecovered reports whether a straggler that no longer delays the job appears healthy again. A worker without
// replicas can be judged only by its pauses. A worker with few replicas needs longer per replica if it computes them in
// parallel, so it is also compared with its own history.
func (a *Analysis) seemsRecovered(s *sample, m Member, h *history) bool {
	if m.Straggler.ReplicaLimit == nil {
		return true
	}
	return s.share(timing.Paused) < Notable/2 && (s.pace < recoveredFactor*median(a.workers, paceOf) || slowFactor*s.pace < h.limitedPace)
}

// bestLimit returns the number of replicas with which a slow worker delays a step least, or nil if it should keep all.
func (a *Analysis) bestLimit(s *sample, replicas int) *uint32 {
	usual, helpers, others := median(a.workers, paceOf), 0.0, 0.0
	for _, w := range a.workers {
		if w.pace < slowFactor*usual {
			helpers, others = helpers+1, others+w.unitsPerStep()
		}
	}
	duration := func(limit int) float64 {
		return max(float64(limit)*s.pace, math.Ceil((others+float64(replicas-limit))/helpers)*usual)
	}
	best := replicas
	for limit := replicas - 1; limit >= 0; limit-- {
		if duration(limit) < duration(best) {
			best = limit
		}
	}
	if s.share(timing.Paused) > s.own/2 && duration(0) < duration(replicas) { // A pause delays the step however few replicas it has.
		best = 0
	}
	if duration(replicas)-duration(best) < minGain*a.stepSeconds() {
		return nil
	}
	return new(uint32(best))
}
