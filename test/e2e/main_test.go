package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		fmt.Println("SKIPPED: real processes take their time")
		return
	}
	os.Exit(runTests(m))
}

// folder holds everything that these tests write, and is deleted at their end.
var folder string

// shared is the cluster that most tests use. It starts with the first of them.
var shared = sync.OnceValues(func() (*cluster, error) {
	binary, err := buildWeir("v1")
	if err != nil {
		return nil, err
	}
	started, err = startCluster(binary, filepath.Join(folder, "shared"))
	return started, err
})

// started is the shared cluster if a test has asked for it.
var started *cluster

func runTests(m *testing.M) (code int) {
	var err error
	if folder, err = os.MkdirTemp("", "weir-e2e-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(folder) // of no use to anyone after this
	code = m.Run()
	if started != nil {
		if err := started.stop(); err != nil {
			fmt.Fprintln(os.Stderr, "FAIL: the end of the shared cluster:", err)
			return 1
		}
		fmt.Println("nothing is left over: no process, no temporary file")
	}
	return code
}

// sharedCluster returns the cluster of most tests, and prints its logs if the test fails.
func sharedCluster(t *testing.T) *cluster {
	t.Helper()
	c, err := shared()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.explain(t) })
	return c
}

// buildWeir builds the program for a level of the processor architecture (GOAMD64), once, and says where it is.
func buildWeir(level string) (string, error) {
	binary := filepath.Join(folder, "weir-"+level)
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	build := exec.Command("go", "build", "-ldflags", "-s -w", "-o", binary, "./cmd/weir")
	build.Dir = filepath.Join("..", "..")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOAMD64="+level)
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build weir for %s: %w\n%s", level, err, output)
	}
	return binary, nil
}

// onlyInSoak skips a test that measures for minutes, or that needs programs which a machine may lack.
func onlyInSoak(t *testing.T) {
	t.Helper()
	if os.Getenv("WEIR_SOAK") == "" {
		t.Skip("SKIPPED: belongs to the long suites; 'make soak' runs it")
	}
}
