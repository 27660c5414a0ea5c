package state_test

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
)

func TestOnlyANewClusterStartsWithRestrictedPreemption(t *testing.T) {
	const (
		restricted = weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_RESTRICTED
		open       = weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_OPEN
	)
	members := func(founded uint32, list ...*weirv1.Coordinator) *weirv1.Entry {
		return &weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: &weirv1.Coordinators{Coordinators: list, FoundedFormat: founded}}}
	}
	settings := func(value weirv1.CrossTeamPreemption) *weirv1.Entry {
		return &weirv1.Entry{Command: &weirv1.Entry_QueueSettings{QueueSettings: &weirv1.QueueSettings{NoBackfill: true, CrossTeamPreemption: value}}}
	}
	first := &weirv1.Coordinator{Id: "c1", Address: "c1:1", RaftAddress: "c1:2"}
	for name, c := range map[string]struct {
		founding, raising uint32
		want              weirv1.CrossTeamPreemption
	}{
		"new":      {6, 6, restricted},
		"upgraded": {0, 0, 0},
		// With mixed releases at the founding, all coordinators adopt the value of the leader that raises the format.
		"founding applied by an older release": {0, 6, restricted},
		"leader was an older release":          {6, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog()
			l.format = 1
			l.mustApply(t, members(c.founding, first))
			l.format = 5
			l.mustApply(t, settings(0))
			if got := l.QueueSettings().CrossTeamPreemption; got != 0 {
				t.Fatalf("in format 5: %v", got)
			}
			l.format = 6
			l.mustApply(t, members(c.raising))
			if !l.Changes().QueueSettings {
				t.Error("the scheduler is not notified")
			}
			l.mustApply(t, members(0, first)) // An ordinary change of membership.
			if got := l.QueueSettings(); got.CrossTeamPreemption != c.want || !got.NoBackfill || l.FoundedWith(rules.CrossTeamPreemption) != (c.want != 0) {
				t.Fatalf("settings %v, founded with format %d", got, l.FoundedFormat())
			}
			for _, value := range []weirv1.CrossTeamPreemption{open, restricted} {
				l.mustApply(t, settings(value))
				l.mustApply(t, settings(0))
				if got := l.QueueSettings().CrossTeamPreemption; got != value {
					t.Errorf("settings without the field changed %v to %v", value, got)
				}
			}
		})
	}
}
