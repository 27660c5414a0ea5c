// Package splitbrain detects that another timeline of the cluster uses the blob store: a restored copy, or an original
// that has returned after a restore (LA9). It raises an alarm that holds deletions, and stops nothing else. When the
// other timeline is retired, it applies that timeline's revocations.
//
// The leader runs Watch, and calls Check before it deletes files.
package splitbrain

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/coordinator/internal/reconcile"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

const (
	// interval is the time between checks. Each lists the log archive.
	interval    = 30 * time.Second
	listTimeout = 30 * time.Second
)

// Watch keeps the alarm current, and applies the revocations of retired timelines, until ctx is canceled.
func Watch(ctx context.Context, t *leader.Term) {
	for ctx.Err() == nil {
		if self, listing, _ := list(ctx, t); listing != nil { // The shipper reports a failing store.
			_ = updateAlarm(t, self, listing) // The alarm has the result.
			for _, retired := range listing.PendingRetirements(self) {
				if err := revoke(ctx, t, retired); err != nil && ctx.Err() == nil {
					t.Logger().Error("cannot apply the revocations of a retired timeline; retrying", "timeline", retired.Timeline, "error", err)
				}
			}
		}
		wait.Sleep(ctx, interval)
	}
}

// revoke applies the revocations of a retired timeline. It is safe to repeat.
func revoke(ctx context.Context, t *leader.Term, retired logarchive.Retirement) error {
	revoked, problems, err := reconcile.RevokeRetired(ctx, t, retired)
	for _, subject := range revoked {
		t.Logger().Warn("applied a revocation of a retired timeline", "timeline", retired.Timeline, "subject", subject)
	}
	for _, problem := range problems {
		t.Logger().Error("revocations of a retired timeline may be lost; repeat them", "timeline", retired.Timeline, "problem", problem)
	}
	if len(revoked) > 0 {
		t.ReconnectStreams() // A removed node, or one without TLS, is refused when it connects.
	}
	if err != nil {
		return err
	}
	return retired.Acknowledge(ctx, t.Blobs())
}

// Check updates the alarm. It returns an error if another timeline uses the store, or if the store cannot be listed.
func Check(ctx context.Context, t *leader.Term) error {
	self, listing, err := list(ctx, t)
	if listing == nil {
		return err
	}
	return updateAlarm(t, self, listing)
}

// list returns the leader's timeline and the log archive. The listing is nil if the cluster has no archive.
func list(ctx context.Context, t *leader.Term) (self logarchive.Timeline, listing *logarchive.Listing, err error) {
	t.View(func(m *state.Machine) { self = logarchive.Timeline(m.LogArchive().GetTimeline()) })
	if self == "" || t.LogArchive() == nil {
		return self, nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	listing, err = logarchive.List(ctx, t.Blobs())
	return self, listing, err
}

func updateAlarm(t *leader.Term, self logarchive.Timeline, listing *logarchive.Listing) error {
	others := listing.OtherOpenTimelines(self, time.Now())
	if len(others) == 0 {
		t.Alarms().Replace(alarm.Timelines)
		return nil
	}
	text := describe(self, others[0], t.Config().Storage)
	t.Alarms().Replace(alarm.Timelines, alarm.Alarm{Text: text, HoldsDeletions: true})
	return errors.New(text)
}

func describe(self, other logarchive.Timeline, storage string) string {
	writer := "a restored copy of this cluster"
	if other.Incarnation() < self.Incarnation() {
		writer = "the cluster from before the restore"
	}
	return fmt.Sprintf("split brain: %s (timeline %s) has also accepted changes and uses this store, so deletions are held; "+
		"to keep this cluster (timeline %s) and discard the other's changes, stop the other's coordinators and run 'weir store retire %s --timeline %s'",
		writer, other, self, shell.Quote(storage), other)
}
