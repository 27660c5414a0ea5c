package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/test/python"
)

// The processes of a job with a module of 160 MB are paused for 1.5 s in every 3 s. They take turns, because the leader
// gives no verdict while all are silent (L6).
func TestPythonLargeModelOutlastsPauses(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	c := newPythonCluster(t, python.With(t, "torch"))
	p := &pausableCluster{client: c.connect(t)}
	table := "x0,x1,label\n"
	for row := range 50 {
		table += fmt.Sprintf("%d,%d,%c\n", row, row*row%7, 'a'+row%2)
	}
	data := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(data, []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	id := strconv.FormatUint(c.startRun(t, absPath(t, "testdata", "large", "large.yaml"), "-p", "data="+data).Number, 10)
	run := p.await(t, id, func(run *weirv1.Run) bool { return run.Steps[1].Assignment != nil })

	ctx, stop := context.WithCancel(t.Context())
	var pauses sync.WaitGroup
	defer pauses.Wait()
	defer stop()
	const period = 1500 * time.Millisecond
	for i, task := range run.Steps[1].Tasks {
		pid := int(task.Pid)
		pauses.Go(func() {
			for delay := time.Duration(i%2) * period; wait.Sleep(ctx, delay) && c.processes()[pid] != ""; delay = period {
				_ = syscall.Kill(pid, syscall.SIGSTOP) // Both fail only if the process has exited.
				wait.Sleep(ctx, period)
				_ = syscall.Kill(pid, syscall.SIGCONT)
			}
		})
	}
	isVerdict := func(e *weirv1.Event) bool {
		return e.Kind == weirv1.EventKind_EVENT_KIND_TASK_LATE || e.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST
	}
	run = p.await(t, id, func(run *weirv1.Run) bool { return hasSucceeded(run) || slices.ContainsFunc(run.Events, isVerdict) })
	if i := slices.IndexFunc(run.Events, isVerdict); i >= 0 {
		t.Errorf("a healthy process got a verdict: %s", run.Events[i].Message)
	}
	t.Logf("footprint: %v\n%s", run.Steps[1].Footprint, c.weir(t, "run", "show", id).stdout)
}

// A small job does without a frozen worker. If all its processes are frozen, it reports that.
func TestFrozenProcessesOfSmallJob(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	p := &pausableCluster{client: c.connect(t)}
	_, data := digitsExample(t)
	id := p.submit(t, fmt.Sprintf(overloadedJob, 100_000, "workers: 2, servers: 1"), map[string]string{"data": data})
	run := p.await(t, id, func(run *weirv1.Run) bool { return run.Steps[1].Ledger != nil })
	signal := func(signal syscall.Signal, tasks ...*weirv1.Task) {
		for _, task := range tasks {
			_ = syscall.Kill(int(task.Pid), signal) // It fails only if the process has exited.
		}
	}
	tasks := run.Steps[1].Tasks
	defer c.weir(t, "run", "cancel", id)
	defer signal(syscall.SIGCONT, tasks...)

	frozenAt := time.Now()
	signal(syscall.SIGSTOP, tasks[slices.IndexFunc(tasks, func(task *weirv1.Task) bool { return task.Role == weirv1.Role_ROLE_WORKER })])
	run = p.await(t, id, func(run *weirv1.Run) bool { return len(run.Steps[1].Assignment.Workers) == 1 })
	productive := run.Steps[1].Ledger.GetProductiveSeconds()
	p.await(t, id, func(run *weirv1.Run) bool { return run.Steps[1].Ledger.GetProductiveSeconds() != productive })
	t.Logf("training continued %v after a worker froze", time.Since(frozenAt).Round(10*time.Millisecond))

	signal(syscall.SIGSTOP, tasks...)
	p.await(t, id, func(run *weirv1.Run) bool {
		return strings.Contains(run.Steps[1].TrainingStall.GetReason(), "which do not respond")
	})
	shown := c.weir(t, "run", "show", id).stdout
	if lines := strings.Split(shown, "\n"); len(lines) < 2 || !strings.HasPrefix(lines[1], "  ! train has been stalled for ") ||
		!strings.Contains(lines[1], "ps 0 on ") || !strings.Contains(shown, "train: stalled now; ") || strings.Contains(shown, "ETA") {
		t.Errorf("run show does not begin with the stall, or shows the job as healthy:\n%s", shown)
	}
	signal(syscall.SIGCONT, tasks...)
	p.await(t, id, func(run *weirv1.Run) bool { return run.Steps[1].TrainingStall == nil })
}
