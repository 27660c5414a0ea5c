//go:build linux

package hosts

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/test/python"
)

// scriptCluster runs the scripts of testdata/scripts with "reproducible: true", on three ranks over two hosts.
type scriptCluster struct {
	*cluster
	interpreter string
}

func newScriptCluster(t *testing.T, modules ...string) *scriptCluster {
	c := newEmptyScriptCluster(t, modules...)
	c.addScriptNode()
	c.addScriptNode()
	c.awaitReady()
	return c
}

// newEmptyScriptCluster returns a cluster without nodes.
func newEmptyScriptCluster(t *testing.T, modules ...string) *scriptCluster {
	interpreter := python.With(t, append(modules, "torch")...)
	c := &scriptCluster{cluster: setUpCluster(t, 1, 0), interpreter: interpreter}
	c.must(os.CopyFS(filepath.Join(c.laptop.home, "scripts"), os.DirFS("testdata/scripts")))
	return c
}

// addScriptNode adds a host for two ranks. Its sandbox gives it a checkpoint directory of its own.
func (c *scriptCluster) addScriptNode() {
	m := c.addMachine(fmt.Sprint("host", len(c.nodes)+1), 11+len(c.nodes))
	m.environment = []string{"WEIR_PYTHON=" + c.interpreter}
	flags := []string{"--cpus", "2", "--memory", "8GiB", "--start-gateway=false"}
	if !uid.IsPublic(c.interpreter) { // Per-run users cannot reach a home directory.
		flags = append(flags, "--user-ids", "none")
	}
	c.nodes = append(c.nodes, m)
	c.daemons = append(c.daemons, m.startDaemon(append(weirArgs(c.t, c.nodeLine), flags...)...))
}

func (c *scriptCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// submit starts a script that saves every five steps. Each of kills is a rank and a step, such as "1@7".
func (c *scriptCluster) submit(script string, kills []string, flags ...string) {
	arguments := []string{
		"submit", "scripts/" + script + ".py", "--reproducible", "--processes", "3", "--set", script + ".grace=3s", "--set", script + ".resources.memory=3GiB",
		"--set", script + ".resources.cpu=1",
		"--set", script + `.environment={"WEIR_CHECKPOINT_EVERY": "5", "HF_HUB_OFFLINE": "1"}`,
	}
	for _, kill := range kills {
		arguments = append(arguments, "--fault", script+"/command/"+kill)
	}
	c.laptop.mustRun(append(arguments, flags...)...)
}

// awaitRun polls the latest run until it is as expected, or has ended.
func (c *scriptCluster) awaitRun(isExpected func(*weirv1.Run) bool) *weirv1.Run {
	for ; ; time.Sleep(time.Second) { // The timeout of the test bounds the wait.
		output, err := c.laptop.command(c.t.Context(), c.binary, "run", "show", "-o", "json").Output()
		c.must(err)
		run := new(weirv1.Run)
		c.must(apijson.Read(output, run))
		if isExpected(run) || run.EndedAt != nil {
			return run
		}
	}
}

// scriptResult is a finished run of a script, with the files of common.py.
type scriptResult struct {
	number        string
	step          *weirv1.Step
	result, trace string
}

// finish waits for the latest run to succeed.
func (c *scriptCluster) finish() scriptResult {
	c.t.Helper()
	// Polling would start a process every second, which takes CPU time from a measurement. The state below shows a failure.
	_ = c.laptop.command(c.t.Context(), c.binary, "run", "watch").Run()
	run := c.awaitRun(func(*weirv1.Run) bool { return false })
	r := scriptResult{number: fmt.Sprint(run.Number), step: run.Steps[0]}
	c.laptop.mustRun("run", "show")
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		c.laptop.mustRun("run", "logs", "--tail", "60")
		c.t.Fatalf("run %d has not succeeded", run.Number)
	}
	dir := filepath.Join(c.laptop.home, "run"+r.number)
	c.laptop.mustRun("run", "fetch", r.number, r.step.Name+".files", dir)
	r.result, r.trace = contentOf(dir, "result.txt"), contentOf(dir, "trace.txt")
	return r
}

// contentOf returns the content of a file, or "" if the script has not written it.
func contentOf(dir, name string) string {
	content, _ := os.ReadFile(filepath.Join(dir, name))
	return string(content)
}

func (c *scriptCluster) run(script string, kills []string, flags ...string) scriptResult {
	c.t.Helper()
	c.submit(script, kills, flags...)
	return c.finish()
}

func (c *scriptCluster) fork(parent scriptResult, at int, flags ...string) scriptResult {
	c.t.Helper()
	c.laptop.mustRun(append([]string{"run", "fork", parent.number, "--at", strconv.Itoa(at)}, flags...)...)
	return c.finish()
}

// checkSame checks that a run has the files of another, no warning, and a verified restart from each of firstSteps.
func (c *scriptCluster) checkSame(got, want scriptResult, firstSteps ...uint64) {
	c.t.Helper()
	if got.result == "" || got.result != want.result || got.trace != want.trace {
		c.t.Errorf("run %s has other files than run %s:\n%s%s\nwant:\n%s%s", got.number, want.number, got.result, got.trace, want.result, want.trace)
	}
	var verified []uint64
	for _, verdict := range got.step.Verdicts {
		if verdict.Kind == weirv1.FindingKind_FINDING_KIND_VERIFIED {
			verified = append(verified, verdict.FirstStep)
		}
	}
	isVerified := len(verified) > 0 && len(verified) == len(got.step.Verdicts) && (firstSteps == nil || slices.Equal(verified, firstSteps))
	// A Trainer script leaves several checkpoints, with or without faults.
	warnings := slices.DeleteFunc(slices.Clone(got.step.Notes), func(note string) bool {
		return strings.HasPrefix(note, "the outputs have several models") && slices.Contains(want.step.Notes, note)
	})
	if !isVerified || len(warnings) > 0 {
		c.t.Errorf("run %s has the verdicts %v and the notes %q; want it verified from the steps %v", got.number, got.step.Verdicts, got.step.Notes, firstSteps)
	}
}

// torchrun runs a script without Weir's setting, and returns its output and its directory.
func (c *scriptCluster) torchrun(ranks int, script string, arguments ...string) (output, dir string) {
	library, err := filepath.Abs("../../python")
	c.must(err)
	// Without a port, torchrun would use the name of the host, which does not resolve.
	launcher := []string{"-m", "torch.distributed.run", "--nproc-per-node", strconv.Itoa(ranks), "--master-port", "29500", script + ".py"}
	cmd := c.laptop.command(c.t.Context(), c.interpreter, append(launcher, arguments...)...)
	cmd.Dir = c.t.TempDir()
	cmd.Env = append(cmd.Env, "PYTHONPATH="+library, "HF_HUB_OFFLINE=1", "GLOO_SOCKET_IFNAME=lo", "OMP_NUM_THREADS=1", "TMPDIR=/tmp")
	c.must(os.CopyFS(cmd.Dir, os.DirFS("testdata/scripts")))
	content, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("torchrun: %v\n%s", err, content)
	}
	return string(content), cmd.Dir
}

// checkLikeTorchrun checks that plain torchrun gives a script the same batches, and losses within a relative tolerance.
func (c *scriptCluster) checkLikeTorchrun(script string, undisturbed scriptResult, tolerance float64) {
	_, dir := c.torchrun(3, script)
	got, want := strings.Fields(undisturbed.trace), strings.Fields(contentOf(dir, "trace.txt"))
	if len(got) == 0 || len(got) != len(want) {
		c.t.Fatalf("%s has %d batches, and %d under torchrun", script, len(got)/2, len(want)/2)
	}
	largest := 0.0
	for i := 0; i < len(got); i += 2 {
		var loss, peer float64
		_, err := fmt.Sscan(got[i+1]+" "+want[i+1], &loss, &peer)
		c.must(err)
		largest = max(largest, math.Abs(loss/peer-1))
		if got[i] != want[i] || !(largest <= tolerance) {
			c.t.Fatalf("%s: batch %d and its loss are %v, and %v under torchrun", script, i/2+1, got[i:i+2], want[i:i+2])
		}
	}
	c.t.Logf("%s: the same %d batches as under torchrun; losses differ by at most %.1e", script, len(got)/2, largest)
}

// Three ranks round their sums differently from torchrun. The differences grow during training, and faster in a script that
// computes with 16 bits.
const singleTolerance, halfTolerance = 1e-3, 2e-2

// checkThreeKills kills a script of three epochs of 12 steps: within an epoch, during a save, and in its last epoch.
func (c *scriptCluster) checkThreeKills(script string, tolerance float64) {
	undisturbed := c.run(script, nil)
	c.checkSame(c.run(script, []string{"1@13", "2@saving:20", "0@33"}), undisturbed, 11, 16, 31)
	c.checkLikeTorchrun(script, undisturbed, tolerance)
}

func TestPythonScriptResumesAndForks(t *testing.T) {
	t.Parallel()
	c := newScriptCluster(t)
	killed := c.run("gpt", []string{"2@saving:20"})
	// Without an earlier checkpoint, this fork is an undisturbed run.
	c.checkSame(killed, c.fork(killed, 3), 16)
	lowered := c.fork(killed, 33, "--scale-learning-rate", "0.25")
	if comparison := c.laptop.mustRun("run", "compare", "--diverge", killed.number, lowered.number); !strings.Contains(comparison, "part at step 34") {
		t.Errorf("the fork with a lower rate does not part at step 34")
	}
	if _, err := c.laptop.run("run", "fork", killed.number, "--at", "37"); err == nil || !strings.Contains(err.Error(), "ends with step 36") {
		t.Errorf("a fork after the end: %v", err)
	}
}

func TestPythonTrainerScriptSurvivesKills(t *testing.T) {
	soak.Only(t)
	newScriptCluster(t, "transformers").checkThreeKills("masked", singleTolerance)
}

func TestPythonSFTScriptSurvivesKills(t *testing.T) {
	soak.Only(t)
	newScriptCluster(t, "trl").checkThreeKills("sft", singleTolerance)
}

func TestPythonLightningScriptSurvivesKills(t *testing.T) {
	soak.Only(t)
	newScriptCluster(t, "lightning").checkThreeKills("augmented", singleTolerance)
}

func TestPythonPlainLoopsSurviveKills(t *testing.T) {
	soak.Only(t)
	for _, script := range []string{"gan", "contrastive", "sharded"} {
		t.Run(script, func(t *testing.T) { newScriptCluster(t, "accelerate").checkThreeKills(script, singleTolerance) })
	}
}

func TestPythonMixedPrecisionLoopsSurviveKills(t *testing.T) {
	soak.Only(t)
	for _, script := range []string{"gpt", "averaged"} {
		t.Run(script, func(t *testing.T) { newScriptCluster(t, "accelerate").checkThreeKills(script, halfTolerance) })
	}
}

func TestPythonMistakesInResumeCodeAreNamed(t *testing.T) {
	soak.Only(t)
	c := newScriptCluster(t)
	for mistake, want := range map[string]struct {
		step  uint64
		cause string
	}{
		"weights":   {6, "the weights"},
		"optimizer": {6, "the optimizer state and the learning rate"},
		"schedule":  {7, "the learning rate"}, // The optimizer has restored the rate of step 6.
		"random":    {6, "the random state"},
		"data":      {6, "the data"},
	} {
		difference := c.run("ownresume", []string{"1@8"}, "--", "12", mistake).step.Replay.GetDifference()
		if difference.GetStep() != want.step || !strings.HasSuffix(difference.GetMessage(), "likely cause: "+want.cause) {
			t.Errorf("without the %s, the difference is %v, want %v", mistake, difference, want)
		}
	}
	step := c.run("ownresume", nil, "--", "12", "rank").step
	want := fmt.Sprintf("rank 2 on %s has other weights than its peers after step 3;", step.Tasks[2].Node)
	if len(step.Notes) != 1 || !strings.HasPrefix(step.Notes[0], want) {
		t.Errorf("the notes are %q, want %q", step.Notes, want)
	}
}

func TestPythonCorrectRestartsRaiseNoAlarm(t *testing.T) {
	soak.Only(t)
	c := newScriptCluster(t)
	var kills []string
	var firstSteps []uint64
	for i := range uint64(20) {
		kills = append(kills, fmt.Sprintf("%d@%d", i%3, 5*i+7+i%2))
		firstSteps = append(firstSteps, 5*i+6)
	}
	c.checkSame(c.run("ownresume", kills, "--", "110", "none"), c.run("ownresume", nil, "--", "110", "none"), firstSteps...)
}

func TestPythonScriptForksAtAnyStep(t *testing.T) {
	soak.Only(t)
	c := newScriptCluster(t)
	parent := c.run("gpt", nil)
	for _, step := range rand.New(rand.NewPCG(1, 2)).Perm(36)[:5] {
		c.checkSame(c.fork(parent, step+1), parent)
	}
	lowered := c.fork(parent, 23, "--scale-learning-rate", "0.1")
	c.checkSame(lowered, c.run("gpt", nil, "--", "23", "0.1"))
	c.checkSame(c.fork(lowered, 34), lowered, 31) // It starts from a checkpoint that a fork has saved.
	c.checkSame(c.fork(parent, 30, "--skip-steps", "31..36"), c.run("gpt", nil, "--", "30", "0"))
}

func TestPythonScriptSavesOnANotice(t *testing.T) {
	soak.Only(t)
	c := newScriptCluster(t)
	flags := []string{"--set", `gan.environment={"WEIR_CHECKPOINT_EVERY": "1h"}`, "--set", "gan.grace=30s", "--set", "gan.restarts=1", "--", "40"}
	c.submit("gan", nil, flags...)
	run := c.awaitRun(func(*weirv1.Run) bool {
		metrics, _ := c.laptop.run("run", "metrics") // It fails until there are any.
		return strings.Contains(metrics, "step_loss")
	})
	spot := slices.IndexFunc(c.daemons, func(d *daemon) bool { return d.machine.name == run.Steps[0].Tasks[2].Node })
	c.daemons[spot].stop()
	c.addScriptNode()
	moved := c.finish()
	// Only the notice can have saved before the restart. The step's own checkpoint is a later one, from the end of the loop.
	verdicts := moved.step.Verdicts
	if len(verdicts) != 1 || verdicts[0].FirstStep <= 1 || verdicts[0].LastStep != verdicts[0].FirstStep {
		t.Fatalf("the verdicts are %v; want one repeated step after a checkpoint", verdicts)
	}
	c.checkSame(moved, c.run("gan", nil, flags...), verdicts[0].FirstStep)
}
