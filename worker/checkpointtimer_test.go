package worker

import (
	"cmp"
	"fmt"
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
		"one slow commit":              {elapsed: time.Hour, cost: 5 * time.Second, wantMin: time.Minute, wantMax: time.Minute},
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
	r := checkpointTimer{startTime: now, every: 100}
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
	now = now.Add(time.Second)
	if r.cost != time.Second || r.isDue(now) || !r.isDue(now.Add(2*time.Second)) {
		t.Errorf("after a checkpoint that took 1 s, got interval %v", r.interval(now))
	}
	r.observeAssignment(&weirv1.Assignment{Workers: []*weirv1.Member{{TaskId: "run/train/2/worker/0/9"}}, Copies: []*weirv1.Copies{{Listed: []uint32{0, 1}}}})
	now = now.Add(50 * time.Second)
	if r.allowsPeriodic(now) || r.isDue(now) || !r.allowsPeriodic(now.Add(50*time.Second)) {
		t.Errorf("with replication and a cost of 1 s, got interval %v and allowsPeriodic %v", r.interval(now), r.allowsPeriodic(now))
	}
	r.every = 50
	if !r.allowsPeriodic(now) {
		t.Error("an explicit checkpoint_every is not honored")
	}
}

// H7
func TestCheckpointsOfAJobInVirtualTime(t *testing.T) {
	const small, medium, large, huge = 1 << 20, 480e6, 1424 << 20, 1 << 40 // medium is 40 million parameters with AdamW
	type timer = checkpointTimer
	for name, test := range map[string]struct {
		timer   timer
		costs   []float64 // the seconds of each commit; the last repeats
		seconds int       // the job's duration; it takes two steps a second
		want    string    // the seconds at which checkpoints begin
	}{
		"cheap ones follow the default steps": {timer{stateBytes: small}, []float64{0.3}, 160, "[8 50 96 143]"},
		"but take at most 1% of the time":     {timer{stateBytes: small}, []float64{1}, 160, "[8 68 128]"},
		"many rows delay the first":           {timer{stateBytes: small, rowBytes: large}, []float64{9}, 130, "[60 120]"},
		"cheap ones keep the minute":          {timer{stateBytes: small, every: 1e5}, []float64{1}, 200, "[8 68 128 188]"},
		"one slow commit changes nothing":     {timer{stateBytes: small, every: 1e5}, []float64{1, 20, 1}, 200, "[8 68 128 188]"},
		"slow storage spaces them out":        {timer{stateBytes: small, every: 1e5}, []float64{5}, 480, "[8 68 268 468]"},
		"the size spaces out the first":       {timer{stateBytes: medium}, []float64{3}, 480, "[143 287 430]"},
		"a fast commit still costs CPU time":  {timer{stateBytes: medium}, []float64{1}, 480, "[143 287 430]"},
		"a slow one leaves two":               {timer{stateBytes: medium}, []float64{12}, 480, "[143 287]"},
		"replicated":                          {timer{stateBytes: medium, replicated: true}, []float64{3}, 480, "[143 287 430]"},
		"ten minutes at most":                 {timer{stateBytes: huge}, []float64{90}, 1300, "[600 1200]"},
		"doubling after a restart":            {timer{stateBytes: large, failures: 4, rollbacks: 1}, []float64{9}, 1000, "[60 120 240 480 925]"},
		"sooner after several rollbacks":      {timer{stateBytes: large, failures: 2, rollbacks: 2}, []float64{9}, 100, "[11 27 55]"},
		"explicit steps are honored":          {timer{stateBytes: large, every: 60}, []float64{9}, 100, "[30 60 90]"},
		"so is a written default":             {timer{stateBytes: large, isWritten: true}, []float64{9}, 100, "[50 100]"},
		"a long interval beats the default":   {timer{stateBytes: small, fixed: time.Hour}, []float64{1}, 7200, "[3600 7200]"},
		"a short interval beats the cost":     {timer{stateBytes: large, fixed: 30 * time.Second}, []float64{9}, 100, "[30 60 90]"},
		"an interval and explicit steps":      {timer{every: 140, fixed: time.Minute}, []float64{1}, 140, "[60 70 130 140]"},
	} {
		start, r := time.Unix(1_800_000_000, 0), test.timer
		r.startTime, r.every = start, cmp.Or(r.every, 100)
		r.resume(start)
		var got []int
		var committed time.Time
		for step := 1; step <= 2*test.seconds; step++ {
			now := start.Add(time.Duration(step) * time.Second / 2)
			if now.Before(committed) {
				continue
			}
			r.recordCommit(committed)
			if (step%r.every == 0 && r.allowsPeriodic(now)) || r.isDue(now) {
				r.recordRequest(now)
				committed = now.Add(time.Duration(test.costs[min(len(got), len(test.costs)-1)] * float64(time.Second)))
				got = append(got, step/2)
			}
		}
		if fmt.Sprint(got) != test.want {
			t.Errorf("%s: checkpoints at %v, want %s", name, got, test.want)
		}
	}
}

func TestRestartsForMemoryDoNotHastenCheckpoints(t *testing.T) {
	restarted := func(times int) *weirv1.Assignment { // Each of two servers causes a rollback.
		server := func(index int) *weirv1.Member {
			return &weirv1.Member{TaskId: fmt.Sprintf("run/train/1/ps/%d/%d", index, 1+times)}
		}
		return &weirv1.Assignment{Lineage: uint32(1 + 2*times), Servers: []*weirv1.Member{server(0), server(1)}}
	}
	for name, test := range map[string]struct {
		restarts   []int // how often the servers had restarted, each time that the worker saw the first step
		isHastened bool
	}{
		"one restart at startup":         {[]int{1}, false},
		"a rollback to the start":        {[]int{0, 1}, true},
		"a job that keeps starting over": {[]int{2}, true},
	} {
		timer := checkpointTimer{stateBytes: 1 << 30}
		for _, times := range test.restarts {
			timer.observeAssignment(restarted(times))
			timer.recordFirstStep()
			timer.observeAssignment(restarted(times))
		}
		if got := timer.interval(time.Time{}); (got < timer.costlyGap()) != test.isHastened {
			t.Errorf("%s: the interval is %v, and %v without failures", name, got, timer.costlyGap())
		}
	}
}
