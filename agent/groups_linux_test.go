package agent

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/cgroups/v3"
	"github.com/containerd/cgroups/v3/cgroup1"
	"github.com/containerd/cgroups/v3/cgroup2"
	"golang.org/x/sys/unix"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// openGroups creates real cgroups, and checks at the end of the test that none are left.
func openGroups(t *testing.T, quota bool) *Groups {
	t.Helper()
	groups, err := OpenGroups(quota)
	if err != nil {
		t.Skipf("no control groups here: %v", err)
	}
	t.Cleanup(func() {
		if err := groups.Close(); err != nil {
			t.Error(err)
		}
		for _, controller := range []string{"", "cpu", "memory"} {
			for _, dir := range ownGroups(controller) {
				if _, err := os.Stat(filepath.Join(dir, groups.name)); !os.IsNotExist(err) {
					t.Errorf("%v is left over in %s: %v", groups, dir, err)
				}
			}
		}
	})
	return groups
}

// ownGroups returns the directories of the test's cgroup and its ancestors.
func ownGroups(controller string) []string {
	dirs := Ancestry(os.DirFS("/"), controller)
	for i := range dirs {
		dirs[i] = "/" + dirs[i]
	}
	return dirs
}

// abandoned is a group whose agent does not come to clean up.
type abandoned struct{ Group }

func (abandoned) PIDs() ([]int, error) { return nil, nil }
func (abandoned) Remove() error        { return nil }

func TestCgroupKillsTaskOverMemoryLimit(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	l, _, _ := startAgentWith(t, Processes{Groups: openGroups(t, false)}, nil)
	s, _ := l.accept(t)
	for id, arguments := range map[string][]string{
		"r/itself/1/command/0/1": {self, "hog"},
		"r/child/1/command/0/1":  {"sh", "-c", `"$0" hog; exit 3`, self},
		"r/pipe/1/command/0/1":   {"sh", "-c", `"$0" hog | cat`, self},
		"r/parent/1/command/0/1": {"sh", "-c", `"$0" hog; sleep 1000`, self},
	} {
		spec := commandTask(id, arguments...)
		spec.Resources = &weirv1.Resources{CpuMillis: 500, MemoryBytes: 32 << 20}
		s.order(t, nil, spec)
		status := s.exit(t, id)
		if exit := status.GetExit(); status.GetState() != weirv1.TaskState_TASK_STATE_LOST || !exit.GetOutOfMemory() || !strings.Contains(exit.GetMessage(), "memory limit of 32 MiB") {
			t.Errorf("exit of %s = %v", id, status)
		}
	}
}

func TestNoProcessEscapesItsCgroup(t *testing.T) {
	groups := openGroups(t, true)
	l, _, stop := startAgentWith(t, Processes{Groups: groups}, nil)
	s, _ := l.accept(t)
	w := newPipeWatcher(t)
	const id = "r/a/1/command/0/1"
	// The child has its own session, so signals to the process group miss it. It also keeps the output pipe open.
	spec := commandTask(id, "sh", "-c", `setsid sleep 1000 3> "$1" & exec 3> "$1"; echo >&3; exit 0`, "sh", w.path)
	spec.Resources = &weirv1.Resources{CpuMillis: 500, MemoryBytes: 64 << 20}
	s.order(t, nil, spec)
	if status := s.exit(t, id); status.GetState() != weirv1.TaskState_TASK_STATE_ENDED {
		t.Errorf("exit = %v", status)
	}
	awaitClosed(t, w.closed, "a child of the command is still running")
	stop()
	if left, _ := filepath.Glob(filepath.Join(groups.String(), "*:*")); len(left) > 0 {
		t.Errorf("groups of ended tasks are left over: %v", left)
	}
}

func TestOpenKillsTasksOfCrashedAgent(t *testing.T) {
	killed := openGroups(t, false)
	group, err := killed.Create(&weirv1.TaskSpec{TaskId: "r/a/1/command/0/1"})
	if err != nil {
		t.Fatal(err)
	}
	stray := exec.Command("sleep", "1000")
	stray.SysProcAttr = sysProcAttr()
	p := &child{command: stray, group: abandoned{group}, done: make(chan struct{})}
	started := make(chan error, 1)
	go p.run(started)
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	if pids, err := group.PIDs(); err != nil || len(pids) == 0 || pids[0] != p.PID() {
		t.Errorf("the group has the processes %v, %v, want %d", pids, err, p.PID())
	}

	living := openGroups(t, false) // must spare the first manager's cgroups, which are locked
	if err := unix.Kill(p.PID(), 0); err != nil {
		t.Errorf("the task of a running agent was killed: %v", err)
	}
	if err := killed.lock.Close(); err != nil { // as the kernel does when the agent dies
		t.Fatal(err)
	}
	next := openGroups(t, false)
	if exit := p.Wait(); exit.GetSignal() != "SIGKILL" {
		t.Errorf("exit of the stray = %v", exit)
	}
	if _, err := os.Stat(living.String()); err != nil || living.String() == next.String() {
		t.Errorf("the cgroup of a running agent: %v", err)
	}
}

func TestLockDirTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		first, err := lockDir(dir, 0)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := lockDir(dir, startupLockTimeout); !errors.Is(err, unix.EWOULDBLOCK) || time.Since(began) < startupLockTimeout {
			t.Errorf("lockDir of a held lock: %v after %v", err, time.Since(began))
		}
		time.AfterFunc(startupLockTimeout/2, func() { _ = first.Close() })
		second, err := lockDir(dir, startupLockTimeout)
		if err != nil {
			t.Fatalf("lockDir of a lock that is released in time: %v", err)
		}
		_ = second.Close()
	})
}

// Hosts with cgroup v1 often also mount v2 without the cpu and memory controllers, which suffices for this test.
func TestV2GroupContainsProcesses(t *testing.T) {
	mount := groupMount
	if cgroups.Mode() == cgroups.Hybrid {
		mount = filepath.Join(groupMount, "unified")
	}
	own, err := cgroup2.NestedGroupPath(fmt.Sprintf("test-%d.weir", os.Getpid()))
	if err != nil {
		t.Skipf("cgroup v2 is unavailable: %v", err)
	}
	control, err := cgroup2.NewManager(mount, own, &cgroup2.Resources{})
	if err != nil {
		t.Skipf("cgroup v2 is unavailable: %v", err)
	}
	group := groupV2{control, filepath.Join(mount, own)}
	command := exec.Command("sh", "-c", "setsid sleep 1000 & wait")
	command.SysProcAttr = sysProcAttr()
	p := &child{command: command, group: group, done: make(chan struct{})}
	started := make(chan error, 1)
	go p.run(started)
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	if pids, err := group.PIDs(); err != nil || !slices.Contains(pids, p.PID()) {
		t.Errorf("the group has the processes %v, %v, not %d", pids, err, p.PID())
	}
	p.Signal(unix.SIGTERM)
	if exit := p.Wait(); exit.GetSignal() != "SIGTERM" || exit.GetOutOfMemory() {
		t.Errorf("exit = %v", exit)
	}
	if _, err := os.Stat(group.dir); !os.IsNotExist(err) {
		t.Errorf("the group is left over: %v", err)
	}
}

// Regular files stand in for the kernel's.
func TestV2WritesLimits(t *testing.T) {
	v := hierarchyV2{mount: t.TempDir(), own: "/agent.service"}
	for _, dir := range []string{"", "agent.service", "agent.service/weir-1"} {
		if err := os.MkdirAll(filepath.Join(v.mount, dir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(v.mount, dir, "cgroup.subtree_control"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := v.delegate(); err != nil {
		t.Fatal(err)
	}
	if _, err := v.open("weir-1/free", limits{}); err != nil {
		t.Fatal(err)
	}
	if _, err := v.open("weir-1/shares", limits{cpuMillis: 250, memoryBytes: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	if _, err := v.open("weir-1/quota", limits{cpuMillis: 1500, quota: true}); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{
		"cgroup.subtree_control":         "+cpu +memory",
		"weir-1/cgroup.subtree_control":  "+cpu +memory",
		"weir-1/free/cpu.weight":         "",
		"weir-1/free/memory.max":         "",
		"weir-1/shares/cpu.weight":       "25",
		"weir-1/shares/cpu.max":          "",
		"weir-1/shares/memory.max":       "1048576",
		"weir-1/shares/memory.swap.max":  "", // this hierarchy has no such file
		"weir-1/shares/memory.oom.group": "1",
		"weir-1/quota/cpu.weight":        "150",
		"weir-1/quota/cpu.max":           "150000 100000",
	} {
		content, err := os.ReadFile(filepath.Join(v.baseDir(), file))
		if string(content) != want || (err != nil) != (want == "") {
			t.Errorf("%s = %q, %v, want %q", file, content, err, want)
		}
	}
}

func TestV1Limits(t *testing.T) {
	r := resourcesV1(limits{cpuMillis: 250, quota: true, memoryBytes: 1 << 20})
	if *r.CPU.Shares != 256 || *r.CPU.Quota != 25_000 || *r.CPU.Period != 100_000 || *r.Memory.Limit != 1<<20 || *r.Memory.Swappiness != 0 {
		t.Errorf("resources = %+v, %+v", r.CPU, r.Memory)
	}
	if r := resourcesV1(limits{cpuMillis: 1}); *r.CPU.Shares != 2 || r.CPU.Quota != nil || r.Memory.Limit != nil {
		t.Errorf("resources for a tiny request = %+v, %+v", r.CPU, r.Memory)
	}
}

func TestServingProcessIsResizedWithoutRestart(t *testing.T) {
	groups := openGroups(t, false)
	l, _, stop := startAgentWith(t, Processes{Groups: groups}, func(c *Config) { c.Serving, c.GatewayApart, c.EndsAll = t.TempDir(), true, true })
	s, _ := l.accept(t)
	spec := serveTask(0)
	spec.Resources = &weirv1.Resources{CpuMillis: 250, MemoryBytes: 64 << 20}
	s.order(t, nil, spec)
	pid := s.awaitRunning(t, spec.TaskId)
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

func memoryLimit(t *testing.T, g Group) uint64 {
	t.Helper()
	switch g := g.(type) {
	case groupV1:
		metrics, err := g.Stat(cgroup1.IgnoreNotExist)
		if err != nil {
			t.Fatal(err)
		}
		return metrics.GetMemory().GetUsage().GetLimit()
	case groupV2:
		metrics, err := g.Stat()
		if err != nil {
			t.Fatal(err)
		}
		return metrics.GetMemory().GetUsageLimit()
	}
	t.Fatalf("the process has no cgroup: %v", g)
	return 0
}
