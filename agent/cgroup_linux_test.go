package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/cgroups/v3/cgroup1"
	"github.com/containerd/cgroups/v3/cgroup2/stats"

	"github.com/weir-ml/weir/agent/internal/cgroup"
	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// openGroups creates real cgroups, and checks at the end of the test that none are left.
func openGroups(t *testing.T, enforceQuota bool) *cgroup.Manager {
	t.Helper()
	groups, err := cgroup.Open(enforceQuota)
	if err != nil {
		t.Skipf("cgroups are unavailable: %v", err)
	}
	t.Cleanup(func() {
		if err := groups.Close(); err != nil {
			t.Error(err)
		}
		for _, controller := range []string{"", "cpu", "memory"} {
			for _, dir := range ownGroups(controller) {
				if _, err := os.Stat(filepath.Join(dir, filepath.Base(groups.String()))); !os.IsNotExist(err) {
					t.Errorf("%v is left over in %s: %v", groups, dir, err)
				}
			}
		}
	})
	return groups
}

// ownGroups returns the directories of the test's cgroup and its ancestors.
func ownGroups(controller string) []string {
	dirs := cgroup.Ancestry(os.DirFS("/"), controller)
	for i := range dirs {
		dirs[i] = "/" + dirs[i]
	}
	return dirs
}

func TestCgroupKillsTaskOverMemoryLimit(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	l, _, _ := startAgentWith(t, process.Local{Groups: openGroups(t, false)}, nil)
	s, _ := l.accept(t)
	for id, arguments := range map[string][]string{
		"r/itself/1/command/0/1": {self, "hog"},
		"r/child/1/command/0/1":  {"sh", "-c", `"$0" hog; exit 3`, self},
		"r/pipe/1/command/0/1":   {"sh", "-c", `"$0" hog | cat`, self},
		"r/parent/1/command/0/1": {"sh", "-c", `"$0" hog; sleep 1000`, self},
	} {
		spec := commandTask(id, arguments...)
		spec.Resources = &weirv1.Resources{CpuMillis: 500, MemoryBytes: 32 << 20}
		s.sendOrder(t, nil, spec)
		status := s.exit(t, id)
		if exit := status.GetExit(); status.GetState() != weirv1.TaskState_TASK_STATE_LOST || !exit.GetOutOfMemory() || !strings.Contains(exit.GetMessage(), "memory limit of 32 MiB") {
			t.Errorf("exit of %s = %v", id, status)
		}
	}
}

func TestNoProcessEscapesItsCgroup(t *testing.T) {
	t.Parallel()
	groups := openGroups(t, true)
	l, _, stop := startAgentWith(t, process.Local{Groups: groups}, nil)
	s, _ := l.accept(t)
	w := newPipeWatcher(t)
	const id = "r/a/1/command/0/1"
	// The child has its own session, so signals to the process group miss it. It also keeps the output pipe open.
	spec := commandTask(id, "sh", "-c", `setsid sleep 1000 3> "$1" & exec 3> "$1"; echo >&3; exit 0`, "sh", w.path)
	spec.Resources = &weirv1.Resources{CpuMillis: 500, MemoryBytes: 64 << 20}
	s.sendOrder(t, nil, spec)
	if status := s.exit(t, id); status.GetState() != weirv1.TaskState_TASK_STATE_ENDED {
		t.Errorf("exit = %v", status)
	}
	awaitClosed(t, w.closed, "a child of the command is still running")
	stop()
	if leftover, _ := filepath.Glob(filepath.Join(groups.String(), "*:*")); len(leftover) > 0 {
		t.Errorf("groups of ended tasks are left over: %v", leftover)
	}
}

func TestServingProcessIsResizedWithoutRestart(t *testing.T) {
	t.Parallel()
	groups := openGroups(t, false)
	l, store, stop := startAgentWith(t, process.Local{Groups: groups}, func(c *Config) {
		c.Serving, c.ExternalGateway, c.StopServingOnExit = t.TempDir(), true, true
	})
	s, _ := l.accept(t)
	spec := serveTask(0)
	spec.Resources = &weirv1.Resources{CpuMillis: 250, MemoryBytes: 64 << 20}
	s.sendOrder(t, nil, spec)
	pid := s.awaitRunning(t, spec.TaskId)
	store.awaitLogLine(t, spec.TaskId, "stderr: ready") // Until the agent ships the log, it may apply a size asynchronously.
	size := &weirv1.TaskSize{TaskId: spec.TaskId, Resources: &weirv1.Resources{CpuMillis: 250, MemoryBytes: 128 << 20}}
	s.orders <- &weirv1.NodeOrder{OnlyChanges: true, Sizes: []*weirv1.TaskSize{size}}
	s.orders <- &weirv1.NodeOrder{OnlyChanges: true} // received only after the previous order has been applied
	if got := memoryLimit(t, groups.FindDetached(int(pid))); got != 128<<20 {
		t.Errorf("memory limit = %d bytes, want 128 MiB", got)
	}
	if !isAlive(pid) {
		t.Error("the process has ended")
	}
	stop()
}

func memoryLimit(t *testing.T, g cgroup.Group) uint64 {
	t.Helper()
	switch g := g.(type) {
	case cgroup1.Cgroup:
		metrics, err := g.Stat(cgroup1.IgnoreNotExist)
		if err != nil {
			t.Fatal(err)
		}
		return metrics.GetMemory().GetUsage().GetLimit()
	case interface {
		Stat() (*stats.Metrics, error)
	}:
		metrics, err := g.Stat()
		if err != nil {
			t.Fatal(err)
		}
		return metrics.GetMemory().GetUsageLimit()
	}
	t.Fatalf("the process has no cgroup: %v", g)
	return 0
}
