package liveness

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/state/stateview"
)

func TestUnresponsiveTasks(t *testing.T) {
	start := time.Unix(1000, 0)
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	for _, c := range []struct {
		name         string
		tasks        []stateview.TrainingTask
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
		{name: "earlier lapses extend the timeout", tasks: []stateview.TrainingTask{{ID: "w0", Lapses: 2}, {ID: "w1"}}, probed: []string{"w0", "w1"}, responded: []string{"w1"}, atMS: 1999},
		{name: "the extended timeout expires", tasks: []stateview.TrainingTask{{ID: "w0", Lapses: 2}, {ID: "w1"}}, probed: []string{"w0", "w1"}, responded: []string{"w1"}, atMS: 2000, want: "w0"},
		{name: "long training steps extend the timeout", stepTime: 20 * time.Second, probed: []string{"w0", "w1"}, responded: []string{"w1"}, atMS: 5000},
		{
			name: "the last copy of a partition gets longer", tasks: []stateview.TrainingTask{{ID: "ps0", LastCopy: true}, {ID: "w0"}, {ID: "w1"}},
			saved: start.Add(-20 * time.Second), probed: []string{"ps0", "w0", "w1"}, responded: []string{"w1"}, atMS: 5000, want: "w0",
		},
		{name: "already late", tasks: []stateview.TrainingTask{{ID: "w0", LateSince: start}, {ID: "w1"}}, probed: []string{"w0", "w1"}, responded: []string{"w1"}, atMS: 5000},
	} {
		t.Run(c.name, func(t *testing.T) {
			probes := newProbeLog()
			status := stateview.TrainingStatus{Tasks: c.tasks, Saved: c.saved}
			if c.tasks == nil {
				status.Tasks = []stateview.TrainingTask{{ID: "ps0"}, {ID: "w0"}, {ID: "w1"}}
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
			got := strings.Join(slices.Sorted(maps.Keys(probes.unresponsive(status, c.stepTime, 0, at(c.atMS)))), " ")
			if got != c.want {
				t.Errorf("got late tasks %q, want %q", got, c.want)
			}
		})
	}
}

func TestOverloadExtendsProbeTimeouts(t *testing.T) {
	at := func(ms int) time.Time { return time.Unix(1000, 0).Add(time.Duration(ms) * time.Millisecond) }
	job := stateview.TrainingStatus{Tasks: []stateview.TrainingTask{{ID: "w0", Redundant: true}, {ID: "w1", Redundant: true}, {ID: "w2", Redundant: true}}}
	for _, c := range []struct {
		name            string
		slow            []string // each responds once, after 300 ms
		stalls          time.Duration
		frozenAt, after int // when w0 freezes and how much later it is late, in ms
	}{
		{name: "a healthy job", frozenAt: 1000, after: 500},
		{name: "the leader has stalled", stalls: time.Second, frozenAt: 1000, after: 1500},
		{name: "slow responses add up", slow: []string{"w1", "w1"}, frozenAt: 1000, after: 1100},
		{name: "the size of the job does not matter", slow: []string{"w1", "w2"}, frozenAt: 1000, after: 800},
		{name: "another job is slow", slow: []string{"other"}, frozenAt: 1000, after: 500},
		{name: "the overload is over", slow: []string{"w1", "w1"}, frozenAt: 11_000, after: 500},
	} {
		t.Run(c.name, func(t *testing.T) {
			probes := newProbeLog()
			for _, id := range c.slow {
				probes.recordProbe(id, at(0))
				probes.recordResponse(id, at(300))
			}
			probes.recordProbe("w0", at(c.frozenAt))
			probes.recordResponse("w1", at(c.frozenAt))
			for after, want := range map[int]int{c.after - 1: 0, c.after: 1} {
				now := at(c.frozenAt + after)
				if late := probes.unresponsive(job, 0, probes.slack(job, c.stalls, now), now); len(late) != want {
					t.Errorf("after %d ms, late tasks are %v, want %d", after, late, want)
				}
			}
		})
	}
}
