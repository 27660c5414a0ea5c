package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/host/nodefile"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/test/python"
)

// Four replicas with a base of 2 GiB run under their own user id. The same job without a base measures PyTorch's own memory.
func TestPythonReplicasShareTheirBase(t *testing.T) {
	soak.Only(t)
	if !canIsolate {
		t.Skip("SKIPPED: needs root and namespaces")
	}
	const layers, baseBytes = 128, 2 << 30
	c := newPythonCluster(t, python.With(t, "torch"))
	dir, err := os.MkdirTemp("", "weir-agent-") // Per-run users cannot traverse t.TempDir.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // It is nearly empty after the agent's exit.
	c.startAgent(t, "large", "--dir", dir, "--label", "size=large", "--cpus", "32", "--memory", "64GiB", "--user-ids", uid.DefaultRange.String())
	table := "x,label\n"
	for row := range 100 {
		table += fmt.Sprintf("%d.5,%c\n", row, 'a'+row%2)
	}
	data := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(data, []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}

	measure := func(workers, layers int) (training, startup int64) {
		run := c.startRun(t, absPath(t, "testdata", "frozen", "shared.yaml"),
			"-p", "data="+data, "-p", fmt.Sprint("layers=", layers), "-p", fmt.Sprint("workers=", workers))
		number := strconv.FormatUint(run.Number, 10)
		var version int
		startup = peakPSS(t.Context(), dir, func() { version = c.awaitVersion(t, run.Number, 1) })
		training = peakPSS(t.Context(), dir, func() { c.awaitVersion(t, run.Number, uint64(version)+3) })
		t.Log(c.weir(t, "run", "show", number).stdout)
		if layers > 0 {
			checkOneProtectedCopy(t, dir, workers)
		}
		c.mustPrint(t, "run cancel "+number)
		c.awaitProcesses(t, "the removal of the workers' directories", hang.Timeout, func(map[int]string) bool {
			left, _ := filepath.Glob(filepath.Join(dir, nodefile.DirPrefix+"*")) // The pattern is valid.
			return len(left) == 0
		})
		return training, startup
	}
	for _, workers := range []int{1, 4} {
		own, _ := measure(workers, 0)
		training, startup := measure(workers, layers)
		ratio := float64(training-own) / baseBytes
		t.Logf("%d workers: %d MiB without a base; beyond that, %.2f times the base in training, and %.2f times at startup",
			workers, own>>20, ratio, float64(startup-own)/baseBytes)
		if ratio < 0.9 || ratio > 1.3 {
			t.Error("want between 0.9 and 1.3 times the base in training")
		}
	}
}

// checkOneProtectedCopy checks that the workers of an agent link to one file, which runs can neither change nor find.
func checkOneProtectedCopy(t *testing.T, dir string, workers int) {
	t.Helper()
	digest := strings.Repeat("[0-9a-f]", 64)
	links, _ := filepath.Glob(filepath.Join(dir, nodefile.DirPrefix+"*", digest+"-*")) // The pattern is valid.
	if len(links) != workers {
		t.Fatalf("%d workers have the files %v", workers, links)
	}
	for _, link := range links {
		var file, parent syscall.Stat_t
		if err := errors.Join(syscall.Stat(link, &file), syscall.Stat(filepath.Dir(link), &parent)); err != nil {
			t.Fatal(err)
		}
		if int(file.Nlink) != workers || file.Uid != 0 || file.Mode&0o222 != 0 || parent.Uid != 0 || parent.Mode&0o066 != 0 {
			t.Errorf("%s has %d links, owner %d and mode %o, in a directory with owner %d and mode %o",
				link, file.Nlink, file.Uid, file.Mode, parent.Uid, parent.Mode)
		}
	}
}

// peakPSS returns the largest sample of summedPSS while f runs.
func peakPSS(ctx context.Context, dir string, f func()) int64 {
	ctx, stop := context.WithCancel(ctx)
	result := make(chan int64, 1)
	go func() {
		peak := summedPSS(dir)
		for wait.Sleep(ctx, 500*time.Millisecond) {
			peak = max(peak, summedPSS(dir))
		}
		result <- peak
	}()
	f()
	stop()
	return <-result
}

// summedPSS returns the proportional set size of an agent's tasks and their programs, whose environment names its directory.
func summedPSS(dir string) (sum int64) {
	processes, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	for _, process := range processes {
		environment, _ := os.ReadFile(process + "/environ") // empty after the exit
		if !strings.Contains(string(environment), dir) {
			continue
		}
		rollup, _ := os.ReadFile(process + "/smaps_rollup") // likewise
		_, rest, _ := strings.Cut(string(rollup), "\nPss:")
		var kibibytes int64
		if _, err := fmt.Sscan(rest, &kibibytes); err == nil {
			sum += kibibytes << 10
		}
	}
	return sum
}
