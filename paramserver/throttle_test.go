package paramserver

import (
	"testing"
	"testing/synctest"
	"time"
)

// H8: a checkpoint pauses only while a step is late, and not for long.
func TestThrottlePausesDuringALateStep(t *testing.T) {
	const usual = 10 * time.Millisecond
	for name, c := range map[string]struct{ after, stepTime, want time.Duration }{
		"a step that is on time": {after: usual / 2, stepTime: usual},
		"a late step":            {after: usual, stepTime: 3 * usual, want: 2 * usual},
		"a step that never ends": {after: usual, stepTime: time.Hour, want: maxPauseSteps * usual},
		"an idle job":            {after: time.Second, stepTime: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var th throttle
				for version := range uint64(3) {
					time.Sleep(usual)
					th.notePublished(version + 1)
				}
				th.yield() // A disturbed step does not count as usual.
				time.Sleep(time.Minute)
				th.notePublished(4)

				defer time.AfterFunc(c.stepTime, func() { th.notePublished(5) }).Stop()
				time.Sleep(c.after)
				start := time.Now()
				th.yield()
				if got := time.Since(start); got != c.want {
					t.Errorf("paused for %v, want %v", got, c.want)
				}
			})
		})
	}
}
