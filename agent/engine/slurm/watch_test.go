package slurm

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent/engine"
)

func TestPollingSlowsDownWithoutJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards c, polls and seen
		c := &fakeSlurm{jobs: make(map[string]string), scripts: make(map[string]string)}
		polls, seen := 0, 0
		withLock := func(f func()) { mu.Lock(); defer mu.Unlock(); f() }
		e := engineWith(func(ctx context.Context, input, name string, arguments ...string) (out string, err error) {
			withLock(func() { out, err = c.run(ctx, input, name, arguments...) })
			return out, err
		})
		go e.Watch(t.Context(), func(all []engine.TaskInfo) { withLock(func() { polls, seen = polls+1, len(all) }) })
		pollsDuring := func(d time.Duration) (n int) {
			withLock(func() { polls = 0 })
			time.Sleep(d)
			synctest.Wait()
			withLock(func() { n = polls })
			return n
		}
		submit := func(taskID string, want int) {
			t.Helper()
			if err := e.Submit(t.Context(), gangOf(taskID)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			withLock(func() {
				if seen != want {
					t.Errorf("%d tasks are reported after the submission of %s, want %d", seen, taskID, want)
				}
			})
		}

		if n := pollsDuring(time.Hour); n > 15 {
			t.Errorf("%d polls in an hour without jobs", n)
		}
		submit("R/a/1/command/0/1", 1)
		if n := pollsDuring(time.Minute); n != 30 {
			t.Errorf("%d polls in a minute with a running job, want 30", n)
		}
		withLock(func() { c.jobs["1"] = "COMPLETED|None|m1|weir hpc R/a/1 command.1:0" })
		if n := pollsDuring(time.Hour); n > 15 {
			t.Errorf("%d polls in the hour after the last job", n)
		}
		// The response of an earlier sbatch was lost, so the retry finds the job.
		withLock(func() { c.jobs["2"] = "RUNNING|None|m1|weir hpc R/b/1 command.1:0" })
		submit("R/b/1/command/0/1", 2)
	})
}
