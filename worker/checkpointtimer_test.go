package worker

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCheckpointInterval(t *testing.T) {
	start := time.Unix(1_800_000_000, 0)
	for name, test := range map[string]struct {
		elapsed, cost    time.Duration
		failures         int
		wantMin, wantMax time.Duration
	}{
		"no history":                   {wantMin: 8 * time.Second, wantMax: 9 * time.Second},
		"cheap, no failures":           {elapsed: time.Hour, cost: 50 * time.Millisecond, wantMin: 18 * time.Second, wantMax: 20 * time.Second},
		"expensive, no failures":       {elapsed: time.Hour, cost: 5 * time.Second, wantMin: time.Minute, wantMax: time.Minute},
		"a failure every five seconds": {elapsed: 10 * time.Minute, cost: 50 * time.Millisecond, failures: 120, wantMin: 700 * time.Millisecond, wantMax: 710 * time.Millisecond},
		"clock skew":                   {elapsed: -time.Second, failures: 1},
	} {
		timer := checkpointTimer{startTime: start, cost: test.cost, failures: test.failures}
		if interval := timer.interval(start.Add(test.elapsed)); interval < test.wantMin || interval > test.wantMax {
			t.Errorf("%s: %v, want %v to %v", name, interval, test.wantMin, test.wantMax)
		}
	}
}

func TestCheckpointTimerAdaptsToFailuresAndCost(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	r := checkpointTimer{startTime: now}
	r.observeAssignment(&weirv1.Assignment{
		Workers: []*weirv1.Member{{TaskId: "run/train/2/worker/0/1"}, {TaskId: "run/train/2/worker/1/3"}},
		Servers: []*weirv1.Member{{TaskId: "run/train/2/ps/0/2"}},
	})
	if r.failures != 3 {
		t.Errorf("got %d failures, want 3", r.failures)
	}
	now = now.Add(6 * time.Second) // one failure every two seconds
	if !r.isDue(now) {
		t.Errorf("no checkpoint is due after 6 s; the interval is %v", r.interval(now))
	}
	r.recordRequest(now)
	r.recordCommit(now.Add(time.Second))
	if now = now.Add(time.Second); r.cost != time.Second || r.isDue(now) || !r.isDue(now.Add(2*time.Second)) {
		t.Errorf("after a checkpoint that took 1 s, got interval %v", r.interval(now))
	}
	r.observeAssignment(&weirv1.Assignment{Workers: []*weirv1.Member{{TaskId: "run/train/2/worker/0/9"}}, Copies: []*weirv1.Copies{{Listed: []uint32{0, 1}}}})
	if now = now.Add(50 * time.Second); r.allowsPeriodic(100, now) || r.isDue(now) || !r.allowsPeriodic(100, now.Add(50*time.Second)) {
		t.Errorf("with replication and a cost of 1 s, got interval %v and allowsPeriodic %v", r.interval(now), r.allowsPeriodic(100, now))
	}
	if !r.allowsPeriodic(50, now) {
		t.Error("an explicit checkpoint_every is not honored")
	}
}
