package e2e

import (
	"context"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/wait"
)

// maxPause is the longest random pause, and the time between two pauses in one cluster.
const maxPause = time.Second

// startRandomPauses imitates a busy machine if WEIR_TEST_PAUSES is set: it suspends one of processes at a time, for up to
// maxPause. stop returns when none is suspended any longer, and may be called repeatedly.
func startRandomPauses(processes func() map[int]string) (stop func()) {
	if os.Getenv("WEIR_TEST_PAUSES") == "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background()) // A pooled cluster outlives its first test.
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(ctx, maxPause) {
			pids := slices.Collect(maps.Keys(processes()))
			if len(pids) == 0 {
				continue
			}
			pid := pids[rand.IntN(len(pids))]
			// On Linux the handle refers to one process, even if its PID is reused. So check the PID after opening it.
			process, _ := os.FindProcess(pid) // It never fails on Unix.
			if processes()[pid] != "" && !isSuspended(pid) && process.Signal(syscall.SIGSTOP) == nil {
				wait.Sleep(ctx, rand.N(maxPause))
				_ = process.Signal(syscall.SIGCONT) // It may have been killed.
			}
			_ = process.Release() // It never fails on Unix.
		}
	})
	return func() { cancel(); wg.Wait() }
}

// isSuspended reports whether a process is stopped, for example by a fault, which a random pause must not cut short.
func isSuspended(pid int) bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status") // A process that has exited is not suspended.
	return strings.Contains(string(status), "\nState:\tT")
}

// pausableProcesses returns the weir processes of the cluster, and none of a user's commands, which may handle SIGCONT.
// It omits the supervisor and the reaper, which must clean up if the test process is killed during a pause.
func (c *cluster) pausableProcesses() map[int]string {
	found := c.processes()
	maps.DeleteFunc(found, func(_ int, line string) bool {
		arguments, isWeir := strings.CutPrefix(line, c.binary+" ")
		return !isWeir || strings.HasPrefix(arguments, "dev ") || strings.HasPrefix(arguments, "reap ")
	})
	return found
}

// pausableProcesses returns the coordinators. It identifies them by their store, whose name is random.
func (p *controlPlane) pausableProcesses() map[int]string {
	found := processesWithHome(rootDir)
	maps.DeleteFunc(found, func(_ int, line string) bool { return !strings.Contains(line, " --storage "+p.storage+" ") })
	return found
}

func TestRandomPausesSuspendAndResume(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: it needs /proc")
	}
	t.Setenv("WEIR_TEST_PAUSES", "1")
	child := exec.CommandContext(t.Context(), "sleep", "600")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Wait() }) // The error only reports the kill.
	pid := child.Process.Pid
	stop := startRandomPauses(func() map[int]string { return map[int]string{pid: "sleep"} })
	defer stop()
	for deadline := time.Now().Add(hang.Timeout); !isSuspended(pid); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the process was never suspended")
		}
	}
	stop()
	if isSuspended(pid) {
		t.Error("the process is still suspended")
	}
}
