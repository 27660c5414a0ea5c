package cluster_test

import (
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
)

// deadlocked returns the tasks that were replaced to end a deadlock, as role/index/incarnation.
func deadlocked(run *weirv1.Run) (tasks []string) {
	for _, event := range run.Events {
		if event.GetExit().GetDeadlock() {
			tasks = append(tasks, strings.SplitN(event.TaskId, "/", 4)[3])
		}
	}
	return tasks
}

// logsOf returns the log lines of all tasks of a run.
func (c *cluster) logsOf(run *weirv1.Run) string {
	var text strings.Builder
	stream, err := c.client(secret).Control().ReadLogs(c.t.Context(), &weirv1.ReadLogsRequest{Run: run.Id, Follow: true})
	for err == nil {
		var response *weirv1.ReadLogsResponse
		response, err = stream.Recv()
		for _, line := range response.GetLines() {
			text.WriteString(line.Text + "\n")
		}
	}
	if err != io.EOF {
		c.t.Fatal(err)
	}
	return text.String()
}

func wantStall(t *testing.T, stalls []string, part string) {
	t.Helper()
	if !slices.ContainsFunc(stalls, func(reason string) bool { return strings.Contains(reason, part) }) {
		t.Errorf("got the stalls %q, want one with %q", stalls, part)
	}
}

// The bug is in a server, so replacing the worker does not help (L10).
func TestDeadlockIsExplainedAndEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newBusyCluster(t, func(task *weirv1.TaskSpec) disturbance {
			return disturbance{losesParts: strings.HasSuffix(task.TaskId, "/ps/1/1")}
		})
		want, _ := c.trainSlope("workers: 1, servers: 1")
		c.expectsDeadlock = true
		got, stalls := c.trainSlope("workers: 1, servers: 2")
		if trained(got, "digest") != trained(want, "digest") {
			t.Errorf("the recovery changed the digest\n%s", describe(got))
		}
		if tasks := deadlocked(got); len(tasks) != 4 || tasks[0] != "worker/0/1" {
			t.Errorf("replaced %q, want the worker, and then all three processes", tasks)
		}
		wantStall(t, stalls, "are waiting for a checkpoint; ps 1 on")
		logs := c.logsOf(got)
		for _, frame := range []string{"reportDigest (checkpoint.go:", "runOrders (server.go:"} {
			if !strings.Contains(logs, frame) {
				t.Errorf("the logs lack the stack frame %q", frame)
			}
		}
	})
}

// cluster.watch fails the test if any of these counts as a deadlock (I12).
func TestLongWaitsAreNoDeadlock(t *testing.T) {
	t.Parallel()
	const long = 45 * time.Second
	const validated = `validation: "${steps.split.validation}", validate_every: 40, partitions: 1`
	t.Run("a slow store", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			_, stalls := newBusyCluster(t, onServers(disturbance{storeLatency: long})).trainSlope(validated)
			wantStall(t, stalls, "is waiting for the blob store")
		})
	})
	t.Run("an injected delay within a wait", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			_, stalls := newBusyCluster(t, nil).trainSlope(validated, &weirv1.Fault{
				Step: "train", Role: weirv1.Role_ROLE_WORKER, Version: 39,
				Kind: string(fault.Delay), Point: string(fault.Pushed), ForMs: uint64(long.Milliseconds()),
			})
			wantStall(t, stalls, "is held up by an injected fault")
		})
	})
}
