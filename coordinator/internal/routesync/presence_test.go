package routesync

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestVerdictFollowsTheReports(t *testing.T) {
	for name, c := range map[string]struct {
		// reports has one letter per second: a response, a miss, a confirmation or a disconnection.
		reports                string
		isMissing, isUndecided bool
	}{
		"a new leader has no reports":        {"", false, true},
		"responding":                         {"r", false, false},
		"restarting":                         {"rmmmm", false, true},
		"only consecutive misses count":      {"mmmmrmmmm", false, true},
		"never started":                      {"mmmmm", true, false},
		"started late":                       {"mmmmmmr", false, false},
		"a late confirmation proves nothing": {"rc", false, true},
		"the agent has left":                 {"mmmmmd", false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			tracker := New()
			tracker.Built(1, 1)
			g := tracker.Connect("n1")
			actions := map[rune]func(){'r': g.RecordResponse, 'm': g.RecordMiss, 'c': func() { g.Applied(1) }, 'd': g.Disconnect}
			for _, report := range c.reports {
				time.Sleep(time.Second)
				actions[report]()
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			isUndecided := len(tracker.AwaitVerdict(ctx)) > 0
			if isMissing := tracker.Missing()["n1"]; isMissing != c.isMissing || isUndecided != c.isUndecided {
				t.Errorf("%s: missing %t, undecided %t", name, isMissing, isUndecided)
			}
		})
	}
}

func TestOneResponseEndsTheWaitForAVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker, start := New(), time.Now()
		tracker.Connect("silent")
		time.AfterFunc(time.Second, tracker.Connect("n2").RecordResponse)
		if undecided := tracker.AwaitVerdict(t.Context()); len(undecided) > 0 || time.Since(start) != time.Second {
			t.Errorf("undecided %v after %v", undecided, time.Since(start))
		}
	})
}
