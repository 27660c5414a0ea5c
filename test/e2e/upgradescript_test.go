package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/inputs"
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
// To record the latest release of package release, set WEIR_TEST_PYTHON and WEIR_PYTHON as 'make test-python' does, and run:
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
			if r := c.weir("run", "watch", "1"); r.code != 0 {
				t.Fatalf("the run has not succeeded: %+v\n%s", r, c.mustRun("run", "logs", "1"))
			}
			var resumed weirv1.Run
			if err := apijson.Read([]byte(c.mustRun("run", "show", "1", "-o", "json")), &resumed); err != nil {
				t.Fatal(err)
			}
			v := resumed.Steps[0].Verdicts
			if len(v) != 1 || v[0].Kind != weirv1.FindingKind_FINDING_KIND_VERIFIED || v[0].FirstStep != scriptSavedAt+1 || v[0].LastStep != scriptKilledAt {
				t.Errorf("the verdicts are %v, want steps %d to %d verified", v, scriptSavedAt+1, scriptKilledAt)
			}
			c.mustRun("run", "fetch", "1", "train.files", filepath.Join(dir, "resumed"))
			for _, name := range []string{"result.json", "log.txt"} {
				want, err := os.ReadFile(filepath.Join(dir, "undisturbed", name))
				if err != nil {
					t.Fatal(err)
				}
				if got, err := os.ReadFile(filepath.Join(dir, "resumed", name)); err != nil || string(got) != string(want) {
					t.Errorf("%s (%v):\n%s\nwant:\n%s", name, err, got, want)
				}
			}
		})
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

// scriptCluster is one coordinator and one node with PyTorch.
type scriptCluster struct{ *planeAgents }

// startScriptCluster starts a cluster whose data is in the subdirectories c1 and store of dir.
func startScriptCluster(t *testing.T, binary, dir, node string) scriptCluster {
	t.Helper()
	plane := startControlPlaneOn(t, binary, "local", []string{dir}, filepath.Join(dir, "store"))
	plane.agentEnvironment = []string{"WEIR_PYTHON=" + python.With(t, "torch")}
	c := scriptCluster{&planeAgents{plane, make(map[string]*exec.Cmd)}}
	c.start(node, binary, "--memory", "4GiB", "--start-gateway=false", "--user-ids", "none") // Per-run users may not reach the interpreter.
	t.Cleanup(func() { c.stop(node) })
	return c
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
