package jobgen

import (
	cryptorand "crypto/rand"
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/training/settings"
)

// Cluster runs generated jobs.
type Cluster struct {
	Control weirv1.ControlClient
	// Timeout is the time after which a run counts as hung.
	Timeout time.Duration
	// OneReplay draws one of the fork, the changed fork, the retry and the reproduction for each job, instead of running all.
	OneReplay bool
	// PluginPath is the program of examples/experts. Only jobs of the kind Plugin need it.
	PluginPath string
}

// Check runs a job, which must finish. It then runs it in another layout with kills and a pause, and as a fork, a retry and
// a reproduction. Where the job is deterministic, each must have the same digest, losses and predictions.
func (c Cluster) Check(t *testing.T, job *Job) {
	t.Log(job.Workflow())
	tr := &trial{Cluster: c, t: t, job: job, random: job.Random("trial")}
	tr.upload()
	tr.original = tr.finish(tr.submit(proto.CloneOf(tr.request)))
	tr.inspectOriginal()
	tr.checkFaults()
	replays := []func(){tr.checkRetry, tr.checkReproduction}
	if tr.features.Allow(settings.Fork) == nil && tr.steps > 1 {
		replays = append(replays, tr.checkFork, tr.checkChangedFork)
	}
	if c.OneReplay {
		replays = []func(){pick(tr.random, replays...)}
	}
	for _, check := range replays {
		check()
	}
}

// trial is the state of one Check.
type trial struct {
	Cluster
	t      *testing.T
	job    *Job
	random *rand.Rand

	request  *weirv1.SubmitRunRequest
	original *weirv1.Run // without faults
	features settings.Features
	steps    uint64 // of the original, or 1 if it has failed
}

func (tr *trial) must(err error) {
	tr.t.Helper()
	if err != nil {
		tr.t.Fatal(err)
	}
}

// upload stores the job's files, as 'weir submit' does.
func (tr *trial) upload() {
	directory := tr.t.TempDir()
	tr.must(tr.job.write(directory))
	if tr.job.kind.Name == Plugin.Name {
		tr.must(os.Link(tr.PluginPath, filepath.Join(directory, "experts")))
	}
	submission, err := client.Prepare(tr.t.Context(), filepath.Join(directory, workflowFile), nil)
	tr.must(err)
	tr.must(submission.Store(tr.t.Context(), tr.Control, nil))
	tr.request = submission.Request
	tr.request.Fresh = true
}

func (tr *trial) inspectOriginal() {
	step := runview.Step(tr.original, "train")
	var config map[string]any
	tr.must(json.Unmarshal([]byte(step.GetConfig()), &config))
	tr.features = settings.Of(settings.Job{Settings: config})
	tr.features.Learn(settings.Stream, step.Stream != nil)
	steps, _ := strconv.ParseUint(step.Outputs["versions"], 10, 64) // A failed job has no outputs.
	tr.steps = max(steps, 1)
}

func (tr *trial) drawLayout() layout {
	l, err := drawLayout(tr.random, runview.Step(tr.original, "train").GetConfig())
	tr.must(err)
	return l
}

func (tr *trial) checkFaults() {
	l := tr.drawLayout()
	request := proto.CloneOf(tr.request)
	request.Settings = l.settings()
	request.Faults = l.drawFaults(tr.random, tr.steps)
	tr.compare("the run with faults", tr.finish(tr.submit(request)), tr.original)
}

// checkRetry cancels a run at its first checkpoint, and resumes it in another layout. A run that ends sooner is retried too.
func (tr *trial) checkRetry() {
	request := proto.CloneOf(tr.request)
	request.Settings = map[string]string{"train.checkpoint_every": strconv.FormatUint(1+tr.random.Uint64N(tr.steps), 10)}
	id := tr.submit(request)
	tr.watch(id, func(run *weirv1.Run) {
		if runview.Step(run, "train").GetCheckpoint() != nil {
			_, _ = tr.Control.CancelRun(tr.t.Context(), &weirv1.CancelRunRequest{RequestId: id, Run: id}) // It may have ended.
		}
	})
	retry := &weirv1.RetryRunRequest{RequestId: cryptorand.Text(), Run: id, Settings: tr.drawLayout().settings()}
	retry.Settings["train.checkpoint_keep"] = "2" // No option has this value, so the retry always changes the step.
	tr.t.Logf("retry %v", retry.Settings)
	_, err := tr.Control.RetryRun(tr.t.Context(), retry)
	tr.must(err)
	tr.compare("the retry", tr.finish(id), tr.original)
}

func (tr *trial) checkReproduction() {
	tr.compare("the reproduction", tr.reproduce(tr.original), tr.original)
}

func (tr *trial) checkFork() {
	fork := tr.finish(tr.submit(tr.drawFork()))
	tr.compare("the unchanged fork", fork, tr.original)
	if fork.State == weirv1.RunState_RUN_STATE_SUCCEEDED && runview.Step(fork, "train").Replay.GetVerifiedSteps() == 0 {
		tr.t.Fatalf("the unchanged fork has verified none of its steps\n%s", describe(fork))
	}
}

// checkChangedFork compares a fork, which restores a checkpoint, with its reproduction, which starts at step 0.
func (tr *trial) checkChangedFork() {
	request := tr.drawFork()
	tr.job.drawChange(tr.random, request)
	fork := tr.finish(tr.submit(request))
	tr.compare("the changed fork", fork, tr.reproduce(fork))
}

// drawFork returns a fork in another layout, with faults.
func (tr *trial) drawFork() *weirv1.SubmitRunRequest {
	l := tr.drawLayout()
	fork := &weirv1.ForkRequest{Run: tr.original.Id, Step: "train", At: tr.random.Uint64N(tr.steps - 1)}
	return &weirv1.SubmitRunRequest{Fork: fork, Settings: l.settings(), Faults: l.drawFaults(tr.random, tr.steps)}
}

func (tr *trial) reproduce(run *weirv1.Run) *weirv1.Run {
	return tr.finish(tr.submit(&weirv1.SubmitRunRequest{Like: run.Id, Anew: true}))
}

// finish waits for a run, which must succeed. It may fail only because a planted record makes it diverge, and the steps
// that it repeats must match their records.
func (tr *trial) finish(id string) *weirv1.Run {
	run := tr.watch(id, func(*weirv1.Run) {})
	mayDiverge := tr.job.Has("data.overflow") || tr.job.Has("data.spike")
	hasDiverged := strings.Contains(run.GetFailure().GetMessage(), "not finite")
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED && !(mayDiverge && hasDiverged) {
		tr.t.Fatalf("an accepted job failed: %s\n%s", run.GetFailure().GetMessage(), describe(run))
	}
	for _, step := range run.Steps {
		if difference := step.Replay.GetDifference(); difference != nil {
			tr.t.Fatalf("step %s raised a false alarm: %s\n%s", step.Name, difference.Message, describe(run))
		}
	}
	return run
}

// compare reports the first difference between the results of two runs of a deterministic job.
func (tr *trial) compare(name string, run, reference *weirv1.Run) {
	if tr.features.DependsOnTiming() {
		return
	}
	got, want := tr.result(run), tr.result(reference)
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			tr.t.Fatalf("%s has another result: got %s, want %s\n%s%s", name, got[i], want[i], describe(run), describe(reference))
		}
	}
}
