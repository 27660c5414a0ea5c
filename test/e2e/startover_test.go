package e2e

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/test/python"
)

// The script saves at steps 5 and 10, and ends with the weights 12 unless a restore has gone wrong.
const (
	submitAudited = "submit testdata/startover/train.yaml "
	killAtStep8   = " --fault train/command/0@8"
	acceptLoss    = " --set train.start_over_within=0 --set train.accept_lost_state=true"
)

// watchAudited runs a command that starts a run, and returns the run once it has succeeded.
func (c *cluster) watchAudited(t *testing.T, command string) *weirv1.Run {
	t.Helper()
	r := c.weir(t, strings.Fields(command+" --watch")...)
	run := new(weirv1.Run)
	shown := c.outputOrFail(t, "run", "show", "-o", "json")
	if err := apijson.Read([]byte(shown), run); err != nil || !r.isSuccess() {
		t.Fatalf("weir %s: %v\n%s%s", command, err, r.stderr, c.weir(t, "run", "show").stdout)
	}
	return run
}

// wantExact checks that a run has the result of an undisturbed one, and verdicts with the given beginnings.
func wantExact(t *testing.T, run *weirv1.Run, verdicts ...string) {
	t.Helper()
	step := run.Steps[0]
	if run.NotExact != "" || step.Outputs["weights"] != "12" || len(step.Notes) > 0 || len(step.Verdicts) != len(verdicts) {
		t.Fatalf("run %d: %v", run.Number, step)
	}
	for i, want := range verdicts {
		if got := step.Verdicts[i].Message; !strings.HasPrefix(got, want) {
			t.Errorf("run %d: got the verdict %q, want %q", run.Number, got, want)
		}
	}
}

func TestPythonScriptStartsOver(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "json"))
	const startsOver, verified = "starts over from step 1, because the ", "verified for steps 1 to 8"
	for name, options := range map[string]string{"one process": "", "two processes": " --set train.processes=2"} {
		t.Run(name, func(t *testing.T) {
			submit := submitAudited + killAtStep8 + options + " -p mistake="
			wantExact(t, c.watchAudited(t, submit+"crashes --set train.restarts=2"), "verified for steps 6 to 8")
			wantExact(t, c.watchAudited(t, submit+"raises"), "incomplete restore of step 5", startsOver, verified)
			wantExact(t, c.watchAudited(t, submit+"differs"), "differs from step 6", startsOver, verified)

			run := c.watchAudited(t, submit+"loses")
			wantExact(t, run, "incomplete restore of step 5: the restart lacks saver.best", startsOver, verified)
			if metrics := c.outputOrFail(t, "run", "metrics", fmt.Sprint(run.Number)); strings.Contains(metrics, "wrong") {
				t.Errorf("the abandoned start has left metrics:\n%s", metrics)
			}
			fork := c.watchAudited(t, fmt.Sprintf("run fork %d --at 11 --set train.start_over_within=1h", run.Number))
			wantExact(t, fork, "incomplete restore of step 10", startsOver, "verified for steps 1 to 11")
			if got := fork.Steps[0].Outputs["numbering"]; got != "2" {
				t.Errorf("the fork has the numbering %s", got)
			}
		})
	}
}

// The script saves again after its loss, so a retry must not trust its newest checkpoint.
func TestPythonScriptThatLostStateStopsUntilItsUserDecides(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "json"))
	const stopped = "so the result would be wrong; the script did not start over"
	for _, mistake := range []string{"loses", "differs"} {
		submit := submitAudited + "--watch --set train.start_over_within=1ms -p mistake=" + mistake + killAtStep8
		c.mustExit(t, false, submit, stopped)
		c.mustExit(t, false, "run retry last --watch", stopped)
		if run := c.watchAudited(t, "run retry last --set train.accept_lost_state=true"); run.NotExact == "" || run.Steps[0].Outputs["weights"] == "12" {
			t.Errorf("%s: the retry has not continued from the checkpoint with a mark: %v", mistake, run)
		}
		c.mustExit(t, false, submit, stopped)
		if run := c.watchAudited(t, "run retry last --set train.start_over_within=1h"); run.NotExact != "" || run.Steps[0].Outputs["weights"] != "12" {
			t.Errorf("%s: the retry has not started over: %v", mistake, run)
		}
	}
}

func TestPythonRestartKeepsHiddenFilesAndNeverLosesItsPosition(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	const submit = `submit testdata/startover/position.py --reproducible --fault position/command/0@7 --set position.start_over_within=1ms ` +
		`--set position.environment={"WEIR_CHECKPOINT_EVERY":"5"}`
	c.mustExit(t, false, submit+" --watch -- generator", "the restore of step 5 lost records", "its checkpoint is kept")
	if run := c.watchAudited(t, submit); run.Steps[0].Outputs["distinct"] != "10" || run.NotExact != "" {
		t.Errorf("the log in a hidden directory is incomplete: %v", run.Steps[0])
	}
}

func TestPythonScriptThatSavesNaNFailsWithoutLoggingAMetric(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	c.mustExit(t, false, "submit testdata/startover/diverging.py --reproducible --watch", "training has diverged, and the weights in model.pt are NaN")
}

func TestPythonScriptIsMarkedAsNotExact(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "json"))
	const cause = "the restore of step 5 lost saver.best; the script did not start over, because start_over_within is 0"
	marked := c.watchAudited(t, submitAudited+acceptLoss+killAtStep8)
	undisturbed := c.watchAudited(t, submitAudited+"--fault train/command/0@99 --set train.fork={}")
	if got := undisturbed.Steps[0].Outputs["numbering"]; got != "1" {
		t.Errorf("a history without a numbering gives the numbering %s", got)
	}
	c.mustPrint(t, fmt.Sprint("run watch ", undisturbed.Number), "the injected fault at step 99 never fired")
	c.mustPrint(t, "run ls", "succeeded (not exact)")
	c.mustPrint(t, fmt.Sprint("run show ", marked.Number), "succeeded (not exact)", cause)
	c.mustPrint(t, fmt.Sprint("run watch ", marked.Number), "is not exact: step train: "+cause)
	c.mustPrint(t, fmt.Sprint("run compare ", marked.Number, undisturbed.Number), "is not exact")

	wantExact(t, c.watchAudited(t, fmt.Sprint("run fork --at 4 ", marked.Number)), "verified for steps 1 to 4")
	fork := c.watchAudited(t, fmt.Sprint("run fork --at 11 ", marked.Number))
	if want := fmt.Sprintf("step train: inherited from run %d: %s", marked.Number, cause); fork.NotExact != want {
		t.Errorf("a fork after the gap has the mark %q, want %q", fork.NotExact, want)
	}
}

func TestPythonScriptThatIsNotExactIsNotCachedAndMarksItsParent(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "json"))
	const submit = submitAudited + `--set train.cache=true --set train.accept_lost_state=true --set train.processes=1 --set train.environment={"DIE_AT":"8"}`
	if run := c.watchAudited(t, submit+" --set train.start_over_within=0"); run.NotExact == "" {
		t.Fatal("the first run is not marked")
	}
	wantExact(t, c.watchAudited(t, submit), "incomplete restore", "starts over", "verified")
	if run := c.watchAudited(t, submit+" --set train.start_over_within=0"); run.Steps[0].ReusedFrom != "2/train" {
		t.Errorf("the third run has not reused the exact result: %v", run.Steps[0])
	}
	c.mustPrint(t, "submit testdata/startover/loop.yaml --watch", "run 4 is not exact: step train: inherited from run 5", "took 1.5s")
}

func TestPythonRepeatedExceptionEndsTheRestarts(t *testing.T) {
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	r := c.weir(t, "submit", "testdata/startover/bug.py", "--reproducible", "--set", "bug.stall=5m", "--watch", "--", "KeyError")
	output := r.stdout + r.stderr
	for want, count := range map[string]int{
		"restarted after an exception": 1,
		"recovered":                    0,
		"the same exception after step 3, so a restart":                                 2,
		"weir submit bug.py --from-run 1 --reproducible --set bug.stall=5m -- KeyError": 1,
	} {
		if got := strings.Count(output, want); got != count {
			t.Errorf("%q occurs %d times, want %d:\n%s", want, got, count, output)
		}
	}
}
