package liveness

import (
	"maps"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

func TestOnlyMutualWaitsAreADeadlock(t *testing.T) {
	const worker, server = "A/train/1/worker/0/1", "A/train/1/ps/0/1"
	type reports = map[string]*weirv1.ProcessWait
	type change = func(second int, f *stallFacts, r reports)
	start := time.Unix(1000, 0)
	// simulate returns the actions of 70 seconds in which the two processes wait for each other, apart from the change.
	simulate := func(apply change) map[int]deadlockAction {
		var watch deadlockWatch
		actions, latest := make(map[int]deadlockAction), make(map[string]reportedWait)
		for second := range 70 {
			f := stallFacts{since: start, now: start.Add(time.Duration(second) * time.Second)}
			f.status.Tasks = []stateview.TrainingTask{{ID: worker}, {ID: server}}
			r := reports{
				worker: {Cause: weirv1.ProcessWait_CAUSE_SERVERS, Unchanged: true},
				server: {Cause: weirv1.ProcessWait_CAUSE_WORKERS, Unchanged: true},
			}
			apply(second, &f, r)
			for task, report := range r {
				latest[task] = latest[task].next(report, f.now)
			}
			f.waits = maps.Clone(latest)
			maps.DeleteFunc(f.waits, func(_ string, w reportedWait) bool { return !w.isCurrent(f.now) })
			if action := watch.observe(f); action != keepWaiting {
				actions[second] = action
			}
		}
		return actions
	}

	want := map[int]deadlockAction{30: logStacks, 32: replaceWorkers, 63: logStacks, 65: replaceAll}
	if got := simulate(func(int, *stallFacts, reports) {}); !maps.Equal(got, want) {
		t.Errorf("got the actions %v, want %v", got, want)
	}
	waitsFor := func(cause weirv1.ProcessWait_Cause) change {
		return func(_ int, _ *stallFacts, r reports) { r[worker].Cause = cause }
	}
	for name, apply := range map[string]change{
		"user code":                  waitsFor(weirv1.ProcessWait_CAUSE_COMPUTATION),
		"a transfer":                 waitsFor(weirv1.ProcessWait_CAUSE_TRANSFER),
		"data":                       waitsFor(weirv1.ProcessWait_CAUSE_DATA),
		"the store":                  waitsFor(weirv1.ProcessWait_CAUSE_STORE),
		"the leader":                 waitsFor(weirv1.ProcessWait_CAUSE_LEADER),
		"a cause of a later release": waitsFor(99),
		"an earlier release":         func(_ int, _ *stallFacts, r reports) { r[server] = nil },
		"rare messages":              func(second int, _ *stallFacts, r reports) { r[server].Unchanged = second%25 != 0 },
		"new assignments":            func(second int, f *stallFacts, _ reports) { f.status.Assigned = uint64(second / 25) },
		"a lost or leaving process":  func(_ int, f *stallFacts, _ reports) { f.status.HasOtherMembers = true },
		"a failed link":              func(_ int, f *stallFacts, _ reports) { f.silentPeers = map[string]string{worker: server} },
		"a process that is late":     func(_ int, f *stallFacts, _ reports) { f.status.Tasks[0].LateSince = start },
		"a slow commit":              func(_ int, f *stallFacts, _ reports) { f.isCommitting = true },
		"a pause": func(second int, _ *stallFacts, r reports) {
			if 5 < second && second < 60 {
				delete(r, server)
			}
		},
	} {
		if got := simulate(apply); len(got) > 0 {
			t.Errorf("%s: got the actions %v, want none", name, got)
		}
	}
}
