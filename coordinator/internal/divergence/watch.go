package divergence

import (
	"context"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

const (
	// Interval is the time between comparisons while the state changes.
	Interval = 5 * time.Minute
	// minInterval limits the comparisons for members that have restarted, and leaves time to hash a large state.
	minInterval = 10 * time.Second
)

// round is the latest comparison of a term. The zero value means that there was none.
type round struct {
	index   uint64
	started time.Time
}

// isOutdated reports whether the leader must start another comparison. An idle cluster commits no entries for it.
func (last round) isOutdated(applied uint64, reports []consensus.Report, now time.Time) bool {
	responding, hasRestarted := 0, false
	for _, r := range reports {
		if r.Status != nil {
			responding++
			hasRestarted = hasRestarted || (len(r.Status.Digests) == 0 && r.Status.LastIndex >= last.index)
		}
	}
	age := now.Sub(last.started)
	switch {
	case responding < 2:
		return false
	case hasRestarted:
		return age >= minInterval
	default:
		return age >= Interval && applied > last.index
	}
}

// Watch starts the comparisons of one term, and raises their alarms. It returns when ctx ends, or when the leader itself
// has diverged.
func (r *Replica) Watch(ctx context.Context, alarms *alarm.Set) {
	client := r.newClient()
	defer client.Close()
	var last round
	known := findings{divergedAt: make(map[string]uint64)}
	for ctx.Err() == nil && r.node.DivergedAt() == 0 {
		reports := r.poll(ctx, client)
		alarms.Replace(alarm.Divergence, known.update(last.index, reports)...)
		var applied uint64
		r.store.View(func(m *state.Machine) { applied = m.Index() })
		if last.isOutdated(applied, reports, time.Now()) {
			entry := &weirv1.Entry{Command: &weirv1.Entry_HashState{HashState: &weirv1.HashState{}}}
			if _, err := r.node.Propose(ctx, entry); err == nil { // The next iteration retries.
				last = round{r.store.LastHashIndex(), time.Now()}
			}
		}
		wait.Until(ctx, nil, time.Now().Add(pollInterval))
	}
}

// findings are the differences that a leader has seen. They stay while a member is silent or a comparison is incomplete.
type findings struct {
	divergedAt map[string]uint64 // by id; 0 for a healthy member
	split      []string
}

// update adds the comparison at an index, and returns the alarms.
func (f *findings) update(index uint64, reports []consensus.Report) (alarms []alarm.Alarm) {
	v := judge(index, reports)
	hasMajority := len(v.majority) > 0
	if hasMajority {
		f.split = nil
	} else if len(v.differing) > 0 {
		f.split = v.differing
	}
	if f.split != nil {
		alarms = append(alarms, alarm.Alarm{Text: splitProblem(f.split), HoldsDeletions: true})
	}
	for _, r := range reports {
		id := r.Member.GetId()
		if r.Status != nil {
			f.divergedAt[id] = r.Status.DivergedAt
		}
		if f.divergedAt[id] == 0 && hasMajority && slices.Contains(v.differing, id) {
			f.divergedAt[id] = index // The member cannot notice it if its state lacks the addresses of its peers.
		}
		if at := f.divergedAt[id]; at != 0 {
			alarms = append(alarms, alarm.Alarm{Coordinator: id, Text: Problem(id, at)})
		}
	}
	return alarms
}
