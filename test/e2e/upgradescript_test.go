package e2e

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/inputs"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/apijson"
	"github.com/weir-ml/weir/test/internal/release"
	"github.com/weir-ml/weir/test/python"
)

var recordScript = flag.Bool("record-script", false, "record an interrupted reproducible script with the latest release")

const (
	releasedScripts = "testdata/released-scripts"
	// In every recording, the script has saved within its second epoch, and was killed in its third.
	scriptSavedAt, scriptKilledAt = 11, 19
)

// Each archive in releasedScripts has the coordinator's data directory and the blob store as a release left them with an
// interrupted script, and the files of that release's undisturbed run. The current code must resume from the checkpoint,
// verify the repeated steps against the journal, and end with the same files.
//
// To record the latest release of package release, set WEIR_TEST_PYTHON and WEIR_PYTHON as 'make test-python-cpu' does, and run:
//
//	go test ./test/e2e -run TestPythonResumesScriptsOfEarlierReleases -record-script
func TestPythonResumesScriptsOfEarlierReleases(t *testing.T) {
	python.With(t, "torch")
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("SKIPPED: the recordings have the rounding of PyTorch for linux/amd64")
	}
	t.Parallel()
	inputs.Declare(t, releasedScripts)
	if *recordScript {
		recordInterruptedScript(t, release.Latest())
	}
	for _, commit := range release.After(release.V100) {
		t.Run(commit, func(t *testing.T) {
			dir := t.TempDir()
			runTar(t, "-xzf", filepath.Join(releasedScripts, commit+".tar.gz"), "-C", dir)
			c := startScriptCluster(t, weirBinary(t), dir, "resumes-"+commit)
			v := c.awaitSuccess("1").Steps[0].Verdicts
			if len(v) != 1 || v[0].Kind != weirv1.FindingKind_FINDING_KIND_VERIFIED || v[0].FirstStep != scriptSavedAt+1 || v[0].LastStep != scriptKilledAt {
				t.Errorf("the verdicts are %v, want steps %d to %d verified", v, scriptSavedAt+1, scriptKilledAt)
			}
			c.mustRun("run", "fetch", "1", "train.files", filepath.Join(dir, "resumed"))
			checkSameFiles(t, filepath.Join(dir, "resumed"), filepath.Join(dir, "undisturbed"), "result.json", "log.txt")
		})
	}
}

// A gang of two ranks trains while every coordinator and agent is upgraded, and then survives the crash of an agent.
func TestPythonScriptContinuesDuringUpgrade(t *testing.T) {
	soak.Only(t)
	commit := release.Latest()
	old, current := buildRelease(t, commit), weirBinary(t)
	c := withPyTorch(startControlPlaneWith(t, old, "local", threeTempDirs(t)))
	nodes := []string{"script-a-" + commit, "script-b-" + commit}
	for _, node := range nodes {
		c.startNode(node, old, "--cpus", "1")
	}
	c.awaitAgents()
	script := pacedScript{t, t.TempDir()}
	submit := []string{
		"submit", filepath.Join("testdata", "upgraded-script", "train.py"), "--reproducible", "--processes", "2", "--fresh",
		"--set", "train.resources.cpu=1", "--set", fmt.Sprintf(`train.environment={"WEIR_CHECKPOINT_EVERY": "25", "CONTROL": %q}`, script.control),
	}
	c.mustRun(submit...)
	c.awaitSuccess("1")

	writeTestFile(t, script.path("slow"), "")
	writeTestFile(t, script.path("step"), "0")
	c.mustRun(submit...)
	script.awaitSteps(30)
	c.binary = current
	for _, coordinator := range []string{"c1", "c2", "c3"} {
		c.kill(coordinator)
		c.controlPlane.start(coordinator)
		c.awaitStable()
		t.Logf("%s upgraded: step %d", coordinator, script.awaitSteps(1))
	}
	for _, node := range nodes {
		c.stop(node)
		c.startNode(node, current, "--cpus", "1")
		t.Logf("%s upgraded: step %d", node, script.awaitSteps(30))
	}
	if err := errors.Join(c.running[nodes[1]].Process.Kill(), os.Remove(script.path("slow"))); err != nil {
		t.Fatal(err)
	}
	c.stop(nodes[1])
	c.startNode(nodes[1], current, "--cpus", "1")

	verdicts := c.awaitSuccess("2").Steps[0].Verdicts
	t.Log(c.mustRun("run", "show", "2"))
	isUnverified := func(v *weirv1.JournalFinding) bool { return v.Kind != weirv1.FindingKind_FINDING_KIND_VERIFIED }
	if len(verdicts) != len(nodes)+1 || slices.ContainsFunc(verdicts, isUnverified) {
		t.Errorf("the verdicts are %v, want a verified restart for each upgraded agent and for the crash", verdicts)
	}
	undisturbed, upgraded := filepath.Join(t.TempDir(), "files"), filepath.Join(t.TempDir(), "files")
	c.mustRun("run", "fetch", "1", "train.files", undisturbed)
	c.mustRun("run", "fetch", "2", "train.files", upgraded)
	checkSameFiles(t, upgraded, undisturbed, "result.json")
}

// pacedScript observes and slows the script of testdata/upgraded-script through the files of a directory.
type pacedScript struct {
	t       *testing.T
	control string
}

func (s pacedScript) path(name string) string { return filepath.Join(s.control, name) }

// awaitSteps waits until the script is n steps beyond its current one, and returns the step that it has reached.
func (s pacedScript) awaitSteps(n int) int {
	s.t.Helper()
	first := -1
	for deadline := time.Now().Add(hang.Timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		content, _ := os.ReadFile(s.path("step"))
		step, err := strconv.Atoi(string(content))
		switch {
		case err != nil: // The script is writing the file.
		case first < 0:
			first = step
		case step >= first+n:
			return step
		}
	}
	s.t.Fatalf("the script has not advanced by %d steps from step %d", n, first)
	return 0
}

func checkSameFiles(t *testing.T, gotDir, wantDir string, names ...string) {
	t.Helper()
	for _, name := range names {
		want, err := os.ReadFile(filepath.Join(wantDir, name))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(filepath.Join(gotDir, name)); err != nil || string(got) != string(want) {
			t.Errorf("%s (%v):\n%s\nwant:\n%s", name, err, got, want)
		}
	}
}

func recordInterruptedScript(t *testing.T, commit string) {
	binary, dir := buildRelease(t, commit), t.TempDir()
	submit := []string{
		"submit", filepath.Join(releasedScripts, "code", "train.py"), "--reproducible", "--watch", "--set", "train.restarts=0",
		"--set", "train.instruction_set=portable", "--set", fmt.Sprintf(`train.environment={"WEIR_CHECKPOINT_EVERY": "%d"}`, scriptSavedAt),
	}
	// A separate cluster keeps the finished result out of the recorded store.
	c := startScriptCluster(t, binary, t.TempDir(), "undisturbed")
	c.mustRun(submit...)
	c.mustRun("run", "fetch", "1", "train.files", filepath.Join(dir, "undisturbed"))

	c = startScriptCluster(t, binary, dir, "interrupted")
	if r := c.weir(append(submit, "--fault", fmt.Sprint("train/command/0@", scriptKilledAt))...); r.code == 0 {
		t.Fatalf("the run has survived its fault: %+v", r)
	}
	c.stop("interrupted")
	// The retry waits for a node. Unlike a failed run, an active one keeps its files however old the recording is.
	c.mustRun("run", "retry", "1")
	c.kill("c1")
	runTar(t, "-czf", filepath.Join(releasedScripts, commit+".tar.gz"), "-C", dir, "c1", "store", "undisturbed")
}

// scriptCluster is a cluster whose nodes have PyTorch.
type scriptCluster struct{ *planeAgents }

func withPyTorch(plane *controlPlane) scriptCluster {
	plane.agentEnvironment = []string{"WEIR_PYTHON=" + python.With(plane.t, "torch")}
	return scriptCluster{&planeAgents{plane, make(map[string]*exec.Cmd)}}
}

// startScriptCluster starts one coordinator and one node. Their data is in the subdirectories c1 and store of dir.
func startScriptCluster(t *testing.T, binary, dir, node string) scriptCluster {
	t.Helper()
	c := withPyTorch(startControlPlaneOn(t, binary, "local", []string{dir}, filepath.Join(dir, "store")))
	c.startNode(node, binary)
	return c
}

func (c scriptCluster) startNode(name, binary string, flags ...string) {
	c.t.Helper()
	flags = append(flags, "--memory", "4GiB", "--start-gateway=false", "--user-ids", "none") // Per-run users may not reach the interpreter.
	c.start(name, binary, flags...)
	c.t.Cleanup(func() { c.stop(name) })
}

func (c scriptCluster) awaitSuccess(number string) *weirv1.Run {
	c.t.Helper()
	if r := c.weir("run", "watch", number); r.code != 0 {
		c.t.Fatalf("the run has not succeeded: %+v\n%s", r, c.mustRun("run", "logs", number))
	}
	succeeded := new(weirv1.Run)
	if err := apijson.Read([]byte(c.mustRun("run", "show", number, "-o", "json")), succeeded); err != nil {
		c.t.Fatal(err)
	}
	return succeeded
}

func (c scriptCluster) weir(arguments ...string) result {
	c.t.Helper()
	return run(c.t, c.binary, baseEnvironment(c.t.TempDir(), "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+strings.Join(c.addresses, ",")), arguments...)
}

func (c scriptCluster) mustRun(arguments ...string) string {
	c.t.Helper()
	r := c.weir(arguments...)
	if r.code != 0 {
		c.t.Fatalf("weir %v: %+v", arguments, r)
	}
	return r.stdout
}

func runTar(t *testing.T, arguments ...string) {
	t.Helper()
	if r := run(t, "tar", os.Environ(), arguments...); r.code != 0 {
		t.Fatalf("tar %v: %s", arguments, r.stderr)
	}
}
