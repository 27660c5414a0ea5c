package liveness

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/coordinator/state"
)

func TestUnresponsiveTasks(t *testing.T) {
	start := time.Unix(1000, 0)
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	for _, c := range []struct {
		name         string
		tasks        []state.TrainingTask
		saved        time.Time
		stepTime     time.Duration
		probed       []string // at the start
		responded    []string // 10 ms later
		leaderStall  time.Duration
		atMS         int  // in ms
		noSubstitute bool // no other process can take over their work
		want         string
	}{
		{name: "unresponsive while others respond", probed: []string{"w0", "w1", "ps0"}, responded: []string{"w1", "ps0"}, atMS: 500, want: "w0"},
		{name: "not before the timeout", probed: []string{"w0", "w1", "ps0"}, responded: []string{"w1", "ps0"}, atMS: 499},
		{name: "no substitute doubles the timeout", noSubstitute: true, probed: []string{"w0", "w1", "ps0"}, responded: []string{"w1", "ps0"}, atMS: 999},
		{name: "the doubled timeout expires", noSubstitute: true, probed: []string{"w0", "w1", "ps0"}, responded: []string{"w1", "ps0"}, atMS: 1000, want: "w0"},
		{name: "no responses means that the leader is partitioned", probed: []string{"w0", "w1", "ps0"}, atMS: 60000},
		{name: "an unprobed process is not late", probed: []string{"w1"}, responded: []string{"w1"}, atMS: 5000},
		{name: "the leader itself stalled", probed: []string{"w0", "w1"}, responded: []string{"w1"}, leaderStall: 5 * time.Second, atMS: 5300},
		{name: "earlier lapses extend the timeout", tasks: []state.TrainingTask{{ID: "w0", Lapses: 2}, {ID: "w1"}}, probed: []string{"w0", "w1"}, responded: []string{"w1"}, atMS: 1999},
		{name: "the extended timeout expires", tasks: []state.TrainingTask{{ID: "w0", Lapses: 2}, {ID: "w1"}}, probed: []string{"w0", "w1"}, responded: []string{"w1"}, atMS: 2000, want: "w0"},
		{name: "long training steps extend the timeout", stepTime: 20 * time.Second, probed: []string{"w0", "w1"}, responded: []string{"w1"}, atMS: 5000},
		{
			name: "the last copy of a partition gets longer", tasks: []state.TrainingTask{{ID: "ps0", LastCopy: true}, {ID: "w0"}, {ID: "w1"}},
			saved: start.Add(-20 * time.Second), probed: []string{"ps0", "w0", "w1"}, responded: []string{"w1"}, atMS: 5000, want: "w0",
		},
		{name: "already late", tasks: []state.TrainingTask{{ID: "w0", LateSince: start}, {ID: "w1"}}, probed: []string{"w0", "w1"}, responded: []string{"w1"}, atMS: 5000},
	} {
		t.Run(c.name, func(t *testing.T) {
			probes := newProbeLog()
			status := state.TrainingStatus{Tasks: c.tasks, Saved: c.saved}
			if c.tasks == nil {
				status.Tasks = []state.TrainingTask{{ID: "ps0"}, {ID: "w0"}, {ID: "w1"}}
			}
			for i := range status.Tasks {
				status.Tasks[i].Redundant = !c.noSubstitute
			}
			for _, id := range c.probed {
				probes.recordProbe(id, start)
				probes.recordProbe(id, at(5)) // A second probe does not extend the deadline.
			}
			for _, id := range c.responded {
				probes.recordResponse(id, at(10))
			}
			probes.extendDeadlines(c.leaderStall)
			got := strings.Join(slices.Sorted(maps.Keys(probes.unresponsive(status, c.stepTime, at(c.atMS)))), " ")
			if got != c.want {
				t.Errorf("got late tasks %q, want %q", got, c.want)
			}
		})
	}
}
