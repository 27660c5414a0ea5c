package e2e

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/inputs"
	"github.com/weir-ml/weir/internal/test/soak"
)

// smokeTests cover the whole loop with real processes. They are the only ones that run with -short, as in 'make test'.
var smokeTests = []string{"TestCSVTutorial", "TestKilledProcessDoesNotChangeResult", "TestDeployedModelServesPredictions"}

// rootDir holds all files that the tests share. It is deleted when they end.
var rootDir string

// canIsolate reports whether agents can use sandboxes. It is set before any test starts a process, because the probe
// ends a thread, and exitWithParent stops the processes that this thread has started.
var canIsolate bool

// gcSettings are environment variables of every weir process. The tests start thousands of short-lived processes, each
// of which needs a quarter less CPU time if it does not collect garbage during startup.
var gcSettings = []string{"GOGC=400"}

func TestMain(m *testing.M) {
	if soak.Enabled() {
		gcSettings = nil // The long tests measure memory.
	}
	// These tests often wait for other processes, so more of them than CPUs can run at a time. The -parallel flag
	// overrides this default.
	_ = flag.Set("test.parallel", fmt.Sprint(min(2*runtime.GOMAXPROCS(0), 8))) // package testing defines the flag
	flag.Parse()
	smoke := "^(" + strings.Join(smokeTests, "|") + ")$"
	if testing.Short() && flag.Lookup("test.run").Value.String() == "" {
		_ = flag.Set("test.run", smoke) // package testing defines the flag
	}
	if os.Getenv("WEIR_TEST_SKIP_SMOKE") != "" { // 'make test' has just run them.
		_ = flag.Set("test.skip", strings.TrimPrefix(flag.Lookup("test.skip").Value.String()+"|"+smoke, "|")) // as above
	}
	canIsolate = uid.CanSwitch() && sandbox.Probe() == nil
	os.Exit(runTests(m))
}

func runTests(m *testing.M) (code int) {
	var err error
	if rootDir, err = os.MkdirTemp("", "weir-e2e-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(rootDir)
	code = m.Run()
	if err := pool.stop(); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL: stop the pooled clusters:", err)
		return 1
	}
	if err := falseAlarms(filepath.Join(rootDir, "plane-*.log")); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		return 1
	}
	return code
}

// clusterPool saves the cost of starting a cluster for each test. A cluster is lent to one test at a time, so the test
// may kill its processes and refer to the latest run, but it also finds the runs and deployments of earlier tests.
type clusterPool chan *cluster

// pool holds at most two idle clusters, because an idle cluster needs as much CPU time in 15 seconds as a new one.
var pool = make(clusterPool, 2)

// acquire returns an idle cluster, or starts one if there is none.
func (p clusterPool) acquire(t *testing.T) *cluster {
	t.Helper()
	select {
	case c := <-p:
		return c
	default:
		return startCluster(t, weirBinary(t), filepath.Join(rootDir, "pool-"+rand.Text()[:8]))
	}
}

// release returns c to the pool. It stops c instead if the pool is full, or if t has failed and left c in an unknown
// state.
func (p clusterPool) release(t *testing.T, c *cluster) {
	if !t.Failed() {
		select {
		case p <- c:
			return
		default:
		}
	}
	c.close(t)
}

// stop stops the idle clusters and reports leaked processes and files. No test may be running.
func (p clusterPool) stop() (err error) {
	for len(p) > 0 {
		err = errors.Join(err, (<-p).stop())
	}
	return err
}

// pooledCluster returns a cluster from the pool for the exclusive use of t and its subtests.
func pooledCluster(t *testing.T) *cluster {
	t.Helper()
	c := pool.acquire(t)
	t.Cleanup(func() { pool.release(t, c) })
	return c
}

// newCluster starts an empty cluster that is stopped when t ends. environment is added to that of all its processes.
func newCluster(t *testing.T, environment ...string) *cluster {
	t.Helper()
	c := startCluster(t, weirBinary(t), filepath.Join(t.TempDir(), "cluster"), environment...)
	t.Cleanup(func() { c.close(t) })
	return c
}

// weirBinary returns the path of the program under test: $WEIR_TEST_BINARY, or a build of this source tree.
func weirBinary(t *testing.T) string {
	t.Helper()
	inputs.DeclareModule(t) // The program is built from the module, and reads its examples.
	if path := os.Getenv("WEIR_TEST_BINARY"); path != "" {
		return absPath(t, path)
	}
	return buildWeir(t, "v1")
}

// buildMu serializes builds, so that parallel tests share one.
var buildMu sync.Mutex

// buildWeir builds the program for a GOAMD64 level, unless it is built already, and returns its path.
func buildWeir(t *testing.T, level string) string {
	t.Helper()
	buildMu.Lock()
	defer buildMu.Unlock()
	binary := filepath.Join(rootDir, "weir-"+level)
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	build := exec.Command("go", "build", "-ldflags", hang.LinkerFlags(), "-o", binary, "./cmd/weir")
	build.Dir = filepath.Join("..", "..")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOAMD64="+level)
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build weir for %s: %v\n%s", level, err, output)
	}
	return binary
}

// absPath joins elements and makes the result absolute.
func absPath(t *testing.T, elements ...string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(elements...))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// baseEnvironment returns the environment of a weir process with the given home directory, followed by extra.
func baseEnvironment(home string, extra ...string) []string {
	environment := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "AWS_EC2_METADATA_DISABLED=true"}
	return slices.Concat(environment, gcSettings, extra)
}

// awaitSuccess repeats attempt until it returns nil.
func awaitSuccess(t *testing.T, attempt func() error) {
	t.Helper()
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(50 * time.Millisecond) {
		if err := attempt(); err == nil {
			return
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}
