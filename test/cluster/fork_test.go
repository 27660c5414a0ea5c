package cluster_test

import (
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/runview"
)

// trunkSpec has 36 steps, whose rate depends on their number, and keeps the checkpoints of steps 20, 30 and 36.
var trunkSpec = edit.First(trainingSpec, "rate: 0.05}", "rate: 0.05, schedule: {name: cosine}}") + `
  export:
    operator: export
    with: {model: "${steps.train.model}", name: digits}
`

// forker submits forks to a cluster with a finished trunk.
type forker struct {
	*cluster
	client *control.Client
	nodes  []*launcher
	trunk  *weirv1.Run
}

func newForker(t *testing.T, spec string) *forker {
	t.Helper()
	c := newCluster(t, 1)
	c.network.SetLatency(5 * time.Millisecond)
	f := &forker{cluster: c, nodes: []*launcher{c.startNode("n1"), c.startNode("n2")}, client: c.client(secret)}
	f.trunk = f.finish(c.submit(f.client, spec, digitsInputs(t)))
	return f
}

// start submits a fork. settings are pairs of a setting of the step train and its value.
func (f *forker) start(parent *weirv1.Run, request *weirv1.ForkRequest, settings ...string) (*weirv1.Run, error) {
	request.Run = parent.Id
	submission := &weirv1.SubmitRunRequest{RequestId: rand.Text(), Fork: request, Settings: make(map[string]string)}
	for i := 0; i < len(settings); i += 2 {
		name := settings[i]
		if !strings.HasPrefix(name, "split.") {
			name = "train." + name
		}
		submission.Settings[name] = settings[i+1]
	}
	response, err := f.client.Control().SubmitRun(f.t.Context(), submission)
	return response.GetRun(), err
}

func (f *forker) fork(parent *weirv1.Run, request *weirv1.ForkRequest, settings ...string) *weirv1.Run {
	f.t.Helper()
	run, err := f.start(parent, request, settings...)
	if err != nil {
		f.t.Fatal(err)
	}
	return f.finish(run)
}

func (f *forker) reproduce(run *weirv1.Run) *weirv1.Run {
	f.t.Helper()
	response, err := f.client.Control().SubmitRun(f.t.Context(), &weirv1.SubmitRunRequest{RequestId: rand.Text(), Like: run.Id, Anew: true})
	if err != nil {
		f.t.Fatal(err)
	}
	return f.finish(response.Run)
}

func (f *forker) finish(run *weirv1.Run) *weirv1.Run {
	f.t.Helper()
	run = f.watch(f.client, run.Id, nil)
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		f.t.Fatal(describe(run))
	}
	return run
}

func trained(run *weirv1.Run, output string) string {
	return runview.Step(run, "train").GetOutputs()[output]
}

func TestUnchangedForkEqualsItsParent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, trunkSpec)
		for at, from := range map[uint64]uint64{7: 0, 25: 20, 36: 36} {
			run := f.fork(f.trunk, &weirv1.ForkRequest{At: at}, "workers", "3", "servers", "1")
			if got := run.Fork.GetCheckpoint().GetVersion(); got != from || trained(run, "digest") != trained(f.trunk, "digest") {
				t.Errorf("at step %d: digest %s from step %d, want %s from step %d", at, trained(run, "digest"), got, trained(f.trunk, "digest"), from)
			}
			if got, want := readMetrics(t, f.client, run.Id), readMetrics(t, f.client, f.trunk.Id); got != want {
				t.Errorf("at step %d: the metrics are\n%s\nwant\n%s", at, got, want)
			}
			if runview.Step(run, "export") != nil || runview.Step(run, "evaluate") == nil {
				t.Errorf("at step %d: want evaluate without export: %s", at, describe(run))
			}
		}
		if run := f.fork(f.trunk, &weirv1.ForkRequest{At: 36, Publish: true}); runview.Step(run, "export").GetOutputs() == nil {
			t.Errorf("the fork did not publish: %s", describe(run))
		}
	})
}

func TestForksAtRandomStepsSurviveKills(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, edit.First(trunkSpec, "checkpoint_every: 10", "checkpoint_every: 2\n      checkpoint_history: true"))
		random, restored := mathrand.New(mathrand.NewPCG(1, 2)), make(map[uint64]bool)
		for i := range 20 {
			at, victim, isKilled := random.Uint64N(35), []string{"/worker/0/", "/ps/0/"}[i%2], false
			run, err := f.start(f.trunk, &weirv1.ForkRequest{At: at}, "workers", fmt.Sprint(1+random.IntN(4)), "servers", fmt.Sprint(1+random.IntN(3)))
			if err != nil {
				t.Fatal(err)
			}
			run = f.watch(f.client, run.Id, func(update *weirv1.WatchRunResponse) {
				if step := runview.Step(update.Run, "train"); !isKilled && step.GetAssignment() != nil {
					time.Sleep(time.Duration(random.Int64N(int64(20 * time.Millisecond))))
					killTask(t, f.nodes, victim)
					isKilled = true
				}
			})
			if !isKilled || trained(run, "digest") != trained(f.trunk, "digest") {
				t.Errorf("at step %d: %s", at, describe(run))
			}
			restored[run.Fork.GetCheckpoint().GetVersion()] = true
		}
		if len(restored) < 4 { // Without a history, only the checkpoints of steps 32 and 34 could be used.
			t.Errorf("the forks started from the steps %v", restored)
		}
	})
}

func TestRetryKeepsUnaffectedSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, trainingSpec)
		retry := func(isDry bool, settings map[string]string) []string {
			request := &weirv1.RetryRunRequest{RequestId: rand.Text(), Run: f.trunk.Id, Settings: settings, DryRun: isDry}
			response, err := f.client.Control().RetryRun(t.Context(), request)
			if err != nil {
				t.Fatal(err)
			}
			return response.Warnings
		}
		const want = "train starts over because of the change of clip_norm, which discards 36 training steps; " +
			"to keep them and apply the change only from there on, run instead: " +
			"weir run fork 1 --step train --at 36 --set train.clip_norm=1 --set train.epochs=4"
		if got := retry(true, map[string]string{"train.clip_norm": "1", "train.epochs": "4"}); len(got) != 1 || got[0] != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if got := retry(false, map[string]string{"train.epochs": "4", "train.non_finite": `"skip"`}); got != nil {
			t.Errorf("got the warnings %q", got)
		}
		run := f.finish(f.trunk)
		from := runview.Step(run, "train").Assignment.GetRestore().GetVersion()
		if again := f.reproduce(run); from != 36 || trained(run, "versions") != "48" || trained(run, "digest") != trained(again, "digest") {
			t.Errorf("resumed at step %d to %s, but the same settings give %s", from, trained(run, "digest"), trained(again, "digest"))
		}
	})
}

// A fork restores a checkpoint, and its reproduction starts at step 0, so only a complete history makes them equal.
func TestChangedForksAreReproducible(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, trunkSpec)
		first := f.fork(f.trunk, &weirv1.ForkRequest{At: 22, SkipSteps: []*weirv1.StepRange{{First: 24, Last: 26}}, SkipRecords: []uint64{5, 700}},
			"optimizer.learning_rate", "0.2", "clip_norm", "0.1", "epochs", "4")
		second := f.fork(first, &weirv1.ForkRequest{At: 41, SkipSteps: []*weirv1.StepRange{{First: 42}}}, "optimizer.schedule", `{"name": "constant"}`)
		for run, steps := range map[*weirv1.Run]string{first: "45", second: "44"} {
			again := f.reproduce(run)
			if trained(run, "versions") != steps || run.Fork.GetCheckpoint() == nil || trained(again, "digest") != trained(run, "digest") {
				t.Errorf("run %d: %s steps from %v to %s, reproduced as %s", run.Number, trained(run, "versions"), run.Fork, trained(run, "digest"),
					trained(again, "digest"))
			}
			if runview.Step(again, "export") != nil {
				t.Errorf("the reproduction of run %d exports", run.Number)
			}
		}
		if early := f.fork(second, &weirv1.ForkRequest{At: 10}); trained(early, "digest") != trained(second, "digest") {
			t.Errorf("a fork before its parent's changes does not follow them")
		}
	})
}

func TestForkStartsOverIfItsCheckpointIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, trunkSpec)
		if err := blob.DeleteAll(t.Context(), f.blobs, "checkpoints/"+f.trunk.Id+"/train/chunks/"); err != nil {
			t.Fatal(err)
		}
		run := f.fork(f.trunk, &weirv1.ForkRequest{At: 31})
		if run.Fork.GetCheckpoint() == nil || trained(run, "digest") != trained(f.trunk, "digest") {
			t.Error(describe(run))
		}
	})
}

func TestForkKeepsTheBestModelOfItsParent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, withValidation)
		last := runview.Step(f.trunk, "train").Checkpoint.Version
		same := f.fork(f.trunk, &weirv1.ForkRequest{At: last})
		longer := f.fork(f.trunk, &weirv1.ForkRequest{At: last}, "epochs", "9")
		for _, pair := range [][2]*weirv1.Run{{same, f.trunk}, {longer, f.reproduce(longer)}} {
			for _, name := range []string{"digest", "best", "score", "versions"} {
				if got, want := trained(pair[0], name), trained(pair[1], name); got != want || pair[0].Fork.GetBest() == nil {
					t.Errorf("run %d, forked as %v: %s is %s, want %s", pair[0].Number, pair[0].Fork, name, got, want)
				}
			}
		}
	})
}

func TestForkRefusesToAlterThePast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, trunkSpec)
		for want, test := range map[string]struct {
			request  *weirv1.ForkRequest
			settings []string
		}{
			"changing batch would alter":                     {&weirv1.ForkRequest{At: 5}, []string{"batch", "8"}},
			"changing the optimizer, other than":             {&weirv1.ForkRequest{At: 5}, []string{"optimizer.momentum", "0.5"}},
			"changing step split would alter":                {&weirv1.ForkRequest{At: 5}, []string{"split.holdout", "0.5"}},
			"the fork would end with step 12":                {&weirv1.ForkRequest{At: 20}, []string{"epochs", "1"}},
			"there is no step 37":                            {&weirv1.ForkRequest{At: 37}, nil},
			"cannot skip step 5; fork at step 4":             {&weirv1.ForkRequest{At: 5, SkipSteps: []*weirv1.StepRange{{First: 5}}}, nil},
			"cannot skip record 9999":                        {&weirv1.ForkRequest{At: 5, SkipRecords: []uint64{9999}}, nil},
			"specify the step of run 1 to fork with --step:": {&weirv1.ForkRequest{Step: "split"}, nil},
		} {
			if _, err := f.start(f.trunk, test.request, test.settings...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	})
}
