// Package splitbrain detects that another timeline of the cluster uses the blob store: a restored copy, or an original
// that has returned after a restore (LA9). It raises an alarm that holds deletions, and stops nothing else.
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
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/state"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// interval is the time between checks. Each lists the log archive.
	interval    = 30 * time.Second
	listTimeout = 30 * time.Second
)

// Watch keeps the alarm current until ctx is canceled.
func Watch(ctx context.Context, t *leader.Term) {
	for ctx.Err() == nil {
		_ = Check(ctx, t) // The alarm has the result, and the shipper reports a failing store.
		wait.Sleep(ctx, interval)
	}
}

// Check updates the alarm. It returns an error if another timeline uses the store, or if the store cannot be listed.
func Check(ctx context.Context, t *leader.Term) error {
	var self logarchive.Timeline
	t.View(func(m *state.Machine) { self = logarchive.Timeline(m.LogArchive().GetTimeline()) })
	if self == "" || t.LogArchive() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	listing, err := logarchive.List(ctx, t.Blobs())
	if err != nil {
		return err
	}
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
