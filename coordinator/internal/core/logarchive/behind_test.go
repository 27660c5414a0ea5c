package logarchive

import (
	"bytes"
	"errors"
	"log/slog"
	"reflect"
	"testing"
	"testing/synctest"
)

// rolledBack returns a leader that has lost its last two archived entries.
func rolledBack(t *testing.T) *leader {
	l := newLeader(t)
	stop := l.ship()
	l.commitEntries(1)
	earlier, err := l.machine.Snapshot()
	length := len(l.log)
	l.commitEntries(2)
	stop()
	l.log = l.log[:length]
	if err := errors.Join(err, l.machine.Restore(bytes.NewReader(earlier))); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestRolledBackLeaderOverwritesNothing(t *testing.T) {
	for newEntries := range 4 { // The log ends before, at and after the end of the archive.
		synctest.Test(t, func(t *testing.T) {
			l := rolledBack(t)
			l.commitEntries(newEntries)
			before, _ := l.listing()
			shipper := NewShipper(l, l, slog.New(slog.DiscardHandler))
			var behind *BehindError
			if !errors.As(shipper.Verify(t.Context()), &behind) || !errors.As(shipper.Run(t.Context()), &behind) {
				t.Errorf("the loss was not detected after %d new entries", newEntries)
			}
			if after, _ := l.listing(); !reflect.DeepEqual(before, after) {
				t.Errorf("the archive was changed after %d new entries", newEntries)
			}
		})
	}
}

func TestDeposedLeaderIsNotBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := rolledBack(t)
		l.deposed = true
		var behind *BehindError
		if err := NewShipper(l, l, slog.New(slog.DiscardHandler)).Verify(t.Context()); err == nil || errors.As(err, &behind) {
			t.Errorf("got %v, want the error of the barrier", err)
		}
	})
}
