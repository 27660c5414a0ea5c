package cluster_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runview"
)

// wrongLoss is a loss that no job of these tests has.
const wrongLoss = 123.5

// plantRecord stores a wrong loss for a training step as the job's earliest record. Its metrics do not show that point,
// because the job's first lineage replaces it.
func (c *cluster) plantRecord(run *weirv1.Run, step uint64) {
	c.t.Helper()
	chunk := series.Chunk{Points: []series.Point{{Step: step, Values: map[string]float64{"loss": wrongLoss}}}}
	if err := series.Write(c.t.Context(), c.blobs, run.Id, "train", chunk); err != nil {
		c.t.Fatal(err)
	}
}

// falsifyMetrics replaces the stored loss of a training step of a finished run.
func (c *cluster) falsifyMetrics(run *weirv1.Run, step uint64) {
	c.t.Helper()
	ctx := c.t.Context()
	stored, err := series.Read(ctx, c.blobs, run.Id, "train")
	if err != nil {
		c.t.Fatal(err)
	}
	points, _ := stored.Points(1, 0)
	points[step-1].Values["loss"] = wrongLoss
	if err := blob.DeleteAll(ctx, c.blobs, series.Prefix(run.Id)+"train/"); err != nil {
		c.t.Fatal(err)
	}
	if err := series.Write(ctx, c.blobs, run.Id, "train", series.Chunk{Lineage: 1, Points: points}); err != nil {
		c.t.Fatal(err)
	}
}

func replayOf(run *weirv1.Run) *weirv1.Replay { return runview.Step(run, "train").GetReplay() }

// Each job loses its only server, and returns to step 0. It must verify the steps that it repeats, and name a wrong one.
func TestRollbackComparesRepeatedSteps(t *testing.T) {
	t.Parallel()
	const gang = "servers: 1, copies: 1, replicas: 2, workers: 2, checkpoint_every: 1000,"
	spec := func(split, train string) string {
		return fmt.Sprintf(`
apiVersion: weir/v1
kind: Workflow
name: replays
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", ignore: [late, grade], missing: mean, %s}}
  train:
    operator: train
    with: {%s data: "${steps.split.train}", %s}
`, split, gang, train)
	}
	const numbers, descent = "label: delay, predict: number, categories: [city]", "epochs: 1, batch: 4, optimizer: {name: sgd, rate: 0.01}"
	const layers = "model: {layers: [{type: dense, units: 4}, {type: dense, units: 4}]}"
	for name, spec := range map[string]string{
		"embeddings": spec(numbers, descent),
		"shards":     edit.First(spec("label: delay, predict: number", descent+", model_parallel: {split: layers, shards: 2}, "+layers), "grade", "grade, city"),
		"validation": spec(numbers+", validation: 0.1", descent+`, validation: "${steps.split.validation}", validate_every: 50`),
		"local":      edit.First(spec("label: delay, predict: number", descent+", mode: local, average_every: 2"), "grade", "grade, city"),
		"retrieval":  edit.First(spec("categories: [grade, city]", descent+", catalog: {by: city}, model: {factors: 4}"), "late, grade", "late, delay"),
		"trees":      treesJob{label: "late", model: "{trees: {rounds: 30, leaves: 2}}", settings: gang}.spec(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inputs := treesInputs(t, 600)
			synctest.Test(t, func(t *testing.T) {
				f := newIdleForker(t)
				kill := &weirv1.Fault{Step: "train", Role: weirv1.Role_ROLE_PS, Kind: string(fault.Kill), Point: string(fault.Published), Version: 24}
				start := func() *weirv1.Run {
					request := &weirv1.SubmitRunRequest{RequestId: rand.Text(), Spec: spec, Inputs: inputs, Fresh: true, Faults: []*weirv1.Fault{kill}}
					response, err := f.client.Control().SubmitRun(t.Context(), request)
					if err != nil {
						t.Fatal(err)
					}
					return response.Run
				}
				if replay := replayOf(f.finish(start())); replay.GetVerifiedSteps() < 4 || replay.GetDifference() != nil {
					t.Errorf("got %v, want several verified steps and no difference", replay)
				}
				run := start()
				f.plantRecord(run, 4)
				difference := replayOf(f.finish(run)).GetDifference()
				if difference.GetStep() != 4 || !strings.Contains(difference.GetMessage(), "the result may differ") {
					t.Errorf("got the difference %v, want one at step 4", difference)
				}
			})
		})
	}
}

func TestStreamComparesRepeatedSteps(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	writeClicks(t, directory, 0, 6000)
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		kill := &weirv1.Fault{Step: "train", Role: weirv1.Role_ROLE_PS, Kind: string(fault.Kill), Point: string(fault.Published), Version: 250}
		spec := fmt.Sprintf(streamSpec, directory, "follow: true", "servers: 1, checkpoint_every: 1000")
		response, err := f.client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{RequestId: rand.Text(), Spec: spec, Faults: []*weirv1.Fault{kill}})
		if err != nil {
			t.Fatal(err)
		}
		f.plantRecord(response.Run, 200)
		time.Sleep(time.Minute)
		if _, err := f.client.Control().EndStream(t.Context(), &weirv1.EndStreamRequest{Run: response.Run.Id}); err != nil {
			t.Fatal(err)
		}
		if replay := replayOf(f.finish(response.Run)); replay.GetVerifiedSteps() == 0 || replay.GetDifference().GetStep() != 200 {
			t.Errorf("got %v, want verified steps, and a difference at step 200", replay)
		}
	})
}

func TestForkComparesTheStepsOfItsParent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, trunkSpec)
		const rate = "optimizer.learning_rate"
		for _, c := range []struct {
			name     string
			request  *weirv1.ForkRequest
			settings []string
			want     uint64
		}{
			{"unchanged, to the end", &weirv1.ForkRequest{At: 25}, nil, 16},
			{"changed, and the step after", &weirv1.ForkRequest{At: 25}, []string{rate, "0.01"}, 6},
			{"at a checkpoint", &weirv1.ForkRequest{At: 20}, []string{rate, "0.01"}, 1},
			{"skipping the step after", &weirv1.ForkRequest{At: 7, SkipSteps: []*weirv1.StepRange{{First: 8}}}, nil, 7},
			{"an inspection", &weirv1.ForkRequest{At: 7, Inspect: true}, nil, 8},
		} {
			if replay := replayOf(f.fork(f.trunk, c.request, c.settings...)); replay.GetVerifiedSteps() != c.want || replay.GetDifference() != nil {
				t.Errorf("%s: got %v, want %d verified steps", c.name, replay, c.want)
			}
		}

		f.falsifyMetrics(f.trunk, 23)
		for _, request := range []*weirv1.ForkRequest{{At: 25}, {At: 20}, {At: 25, Inspect: true}, {At: 22, Inspect: true}} {
			run, err := f.start(f.trunk, request)
			if err != nil {
				t.Fatal(err)
			}
			run = f.wantEnd(f.client, run.Id, weirv1.RunState_RUN_STATE_FAILED)
			step, message := runview.Step(run, "train"), run.GetFailure().GetMessage()
			if !strings.Contains(message, "step 23 has the loss") || !strings.Contains(message, "run 1 recorded 123.5") {
				t.Errorf("%v: got the failure %q", request, message)
			}
			if step.Attempt != 1 || step.Checkpoint.GetVersion() != 20 || step.Replay.GetVerifiedSteps() != 2 {
				t.Errorf("%v: want one attempt that verifies two steps and commits none: %v\n%s", request, step.Replay, describe(run))
			}
		}
		if replay := replayOf(f.fork(f.trunk, &weirv1.ForkRequest{At: 22}, rate, "0.01")); replay.GetDifference().GetStep() != 23 {
			t.Errorf("got %v, want a warning about the first step after the fork", replay)
		}
	})
}

// A server fails this job before the losses since its checkpoint are collected. They are recorded nevertheless.
func TestForkOfAFailedJobVerifiesItsLastSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		run := f.failAtStep19()
		fork := f.fork(run, &weirv1.ForkRequest{At: 18, SkipSteps: []*weirv1.StepRange{{First: 19}}})
		if got := replayOf(fork).GetVerifiedSteps(); got != 8 || strings.Contains(explain.Fork(fork.Fork), "not verified") {
			t.Errorf("got %d verified steps, want 8: %s", got, explain.Fork(fork.Fork))
		}
		const want = "run 1 has recorded no losses after step 18, so the later steps are not verified"
		if got := explain.Fork(f.fork(run, &weirv1.ForkRequest{At: 25}).Fork); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want it to end in %q", got, want)
		}
	})
}

// failAtStep19 returns a run whose servers have received a gradient that is not finite. Its checkpoint is at step 10.
func (f *forker) failAtStep19() *weirv1.Run {
	nan := &weirv1.Fault{Step: "train", Role: weirv1.Role_ROLE_WORKER, Kind: string(fault.NaN), Point: string(fault.Pushing), Version: 18}
	request := &weirv1.SubmitRunRequest{RequestId: rand.Text(), Spec: trainingSpec, Inputs: digitsInputs(f.t), Faults: []*weirv1.Fault{nan}}
	run := f.runToEnd(f.client, request, weirv1.RunState_RUN_STATE_FAILED)
	time.Sleep(time.Second) // The workers stop after the run has ended.
	return run
}

// A retry compares the steps after its checkpoint, unless its settings may change them.
func TestRetryComparesUnlessSettingsChange(t *testing.T) {
	t.Parallel()
	for setting, isCompared := range map[string]bool{"train.workers=1": true, "train.epochs=4": true, "train.clip_norm=0.01": false, "split.holdout=0.3": false} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := newIdleForker(t)
				run := f.failAtStep19()
				f.plantRecord(run, 15)

				name, value, _ := strings.Cut(setting, "=")
				retry := &weirv1.RetryRunRequest{RequestId: rand.Text(), Run: run.Id, Settings: map[string]string{name: value}}
				if _, err := f.client.Control().RetryRun(t.Context(), retry); err != nil {
					t.Fatal(err)
				}
				replay := replayOf(f.finish(run))
				if got := replay.GetDifference().GetStep() == 15; got != isCompared || (!isCompared && replay.GetDifference() != nil) {
					t.Errorf("got %v, want a difference at step 15: %t", replay, isCompared)
				}
			})
		})
	}
}
