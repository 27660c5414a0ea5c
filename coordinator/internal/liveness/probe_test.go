package liveness

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/coordinator/state"
)

func TestWhoIsLate(t *testing.T) {
	start := time.Unix(1000, 0)
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	for _, c := range []struct {
		name   string
		tasks  []state.WatchedTask
		saved  time.Time
		usual  time.Duration
		asked  []string // at the start
		heard  []string // 10 ms later
		excuse time.Duration
		at     int  // in ms
		ends   bool // nobody could do their work meanwhile
		want   string
	}{
		{name: "who says nothing while others answer", asked: []string{"w0", "w1", "ps0"}, heard: []string{"w1", "ps0"}, at: 500, want: "w0"},
		{name: "not before its time is over", asked: []string{"w0", "w1", "ps0"}, heard: []string{"w1", "ps0"}, at: 499},
		{name: "who would have to end gets twice the time", ends: true, asked: []string{"w0", "w1", "ps0"}, heard: []string{"w1", "ps0"}, at: 999},
		{name: "and ends then", ends: true, asked: []string{"w0", "w1", "ps0"}, heard: []string{"w1", "ps0"}, at: 1000, want: "w0"},
		{name: "nobody if none answers: the leader is cut off", asked: []string{"w0", "w1", "ps0"}, at: 60000},
		{name: "who was not asked is not late", asked: []string{"w1"}, heard: []string{"w1"}, at: 5000},
		{name: "the leader stood still itself", asked: []string{"w0", "w1"}, heard: []string{"w1"}, excuse: 5 * time.Second, at: 5300},
		{name: "its lapses earn it more time", tasks: []state.WatchedTask{{ID: "w0", Lapses: 2}, {ID: "w1"}}, asked: []string{"w0", "w1"}, heard: []string{"w1"}, at: 1999},
		{name: "but not for ever", tasks: []state.WatchedTask{{ID: "w0", Lapses: 2}, {ID: "w1"}}, asked: []string{"w0", "w1"}, heard: []string{"w1"}, at: 2000, want: "w0"},
		{name: "steps of 20 s are not repeated for a pause of 5 s", usual: 20 * time.Second, asked: []string{"w0", "w1"}, heard: []string{"w1"}, at: 5000},
		{
			name: "who would take a minute of work with it", tasks: []state.WatchedTask{{ID: "ps0", Costly: true}, {ID: "w0"}, {ID: "w1"}},
			saved: start.Add(-20 * time.Second), asked: []string{"ps0", "w0", "w1"}, heard: []string{"w1"}, at: 5000, want: "w0",
		},
		{name: "who is late already", tasks: []state.WatchedTask{{ID: "w0", LateSince: start}, {ID: "w1"}}, asked: []string{"w0", "w1"}, heard: []string{"w1"}, at: 5000},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newProbeLog()
			w := state.Watched{Tasks: c.tasks, Saved: c.saved}
			if c.tasks == nil {
				w.Tasks = []state.WatchedTask{{ID: "ps0"}, {ID: "w0"}, {ID: "w1"}}
			}
			for i := range w.Tasks {
				w.Tasks[i].Spared = !c.ends
			}
			for _, id := range c.asked {
				r.recordProbe(id, start)
				r.recordProbe(id, at(5)) // asking again gives no more time
			}
			for _, id := range c.heard {
				r.recordResponse(id, at(10))
			}
			r.extendDeadlines(c.excuse)
			got := strings.Join(slices.Sorted(maps.Keys(r.silent(w, c.usual, at(c.at)))), " ")
			if got != c.want {
				t.Errorf("late are %q, want %q", got, c.want)
			}
		})
	}
}
