package liveness

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/stateview"
)

func TestStallNamesWhatTheJobWaitsFor(t *testing.T) {
	const w0, w1, ps0 = "A/train/1/worker/0/1", "A/train/1/worker/1/1", "A/train/1/ps/0/1"
	const unexplained = "all processes respond, and no failed link is reported"
	since := time.Unix(1000, 0)
	for _, c := range []struct {
		name    string
		seconds time.Duration
		change  func(f *stallFacts)
		want    string
	}{
		{"a short gap", 9, func(*stallFacts) {}, ""},
		{"no cause", 10, func(*stallFacts) {}, unexplained},
		{"long steps", 170, func(f *stallFacts) { f.stepTime = time.Minute }, ""},
		{"three times a long step", 180, func(f *stallFacts) { f.stepTime = time.Minute }, unexplained},
		{"a long second step", 100, func(f *stallFacts) { f.stepTime, f.firstStep = 0, time.Minute }, ""},
		{"a second step after a long start-up", 30, func(f *stallFacts) {
			f.stepTime, f.firstStep, f.status.Footprint = 0, time.Minute, &weirv1.Footprint{StartupMs: 58_000}
		}, unexplained},
		{"the first step", 29, func(f *stallFacts) { f.stepTime, f.firstStep = 0, 0 }, ""},
		{"no first step", 30, func(f *stallFacts) { f.stepTime, f.firstStep = 0, 0 }, unexplained},
		{
			"programs that start", 30, func(f *stallFacts) { f.stepTime, f.firstStep, f.status.RunsProgram = 0, 0, true },
			"waiting for the start-up of worker 0 on n0 and worker 1 on n1",
		},
		{"a resize at the start", 9, func(f *stallFacts) { f.stepTime, f.firstStep, f.status.IsResized, f.silent[w1] = 0, 0, true, true }, ""},
		{
			"a late resize", 40, func(f *stallFacts) {
				f.firstStep, f.status.IsResized, f.status.IsResizing, f.silent[ps0] = 0, true, true, true
			},
			"waiting for processes with enough memory for the model",
		},
		{"a stream without data", 600, func(f *stallFacts) { f.status.IsStream = true }, ""},
		{"after the last step", 600, func(f *stallFacts) { f.isComplete = true }, ""},
		{"a quick recovery", 2, func(f *stallFacts) { f.silent[w1] = true }, ""},
		{"a silent process", 3, func(f *stallFacts) { f.silent[w1] = true }, "waiting for worker 1 on n1, which does not respond"},
		{"it is set aside", 3, func(f *stallFacts) { f.silent[w1], f.status.Tasks[1].LateSince = true, since }, ""},
		{
			"its silence is no failed link", 3, func(f *stallFacts) { f.silent[ps0], f.silentPeers[w0] = true, ps0 },
			"waiting for ps 0 on n2, which does not respond",
		},
		{"a failed link", 3, func(f *stallFacts) { f.silentPeers[w0] = ps0 }, "waiting for the failed link from worker 0 on n0 to ps 0 on n2" + checkNetwork},
		{
			"the link of a process that is set aside", 3, func(f *stallFacts) { f.silentPeers[w1], f.status.Tasks[1].LateSince = ps0, since },
			"waiting for the failed link from worker 1 on n1 to ps 0 on n2" + checkNetwork,
		},
		{"a replacement that starts", 3, func(f *stallFacts) { f.status.Tasks[1].Joined = since.Add(1) }, "waiting for the start-up of worker 1 on n1"},
		{"too few workers", 3, func(f *stallFacts) {
			f.status.Missing = []stateview.TrainingTask{{ID: "A/train/1/worker/2/1"}}
			f.status.Needed = map[weirv1.Role]int{weirv1.Role_ROLE_WORKER: 3}
		}, "waiting for the replacement of worker 2 (the replicas do not fit in the memory of the other workers)"},
	} {
		f := stallFacts{
			since: since, now: since.Add(c.seconds * time.Second), stepTime: time.Second, firstStep: time.Second,
			silent: make(map[string]bool), silentPeers: make(map[string]string),
			status: stateview.TrainingStatus{Tasks: []stateview.TrainingTask{
				{ID: w0, Node: "n0", Role: weirv1.Role_ROLE_WORKER}, {ID: w1, Node: "n1", Role: weirv1.Role_ROLE_WORKER}, {ID: ps0, Node: "n2", Role: weirv1.Role_ROLE_PS},
			}},
		}
		c.change(&f)
		if got := f.diagnose().Reason; got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
