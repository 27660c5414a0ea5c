package cgroup

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/cgroups/v3"
	"github.com/containerd/cgroups/v3/cgroup2"
	"golang.org/x/sys/unix"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestOpenKillsTasksOfCrashedAgent(t *testing.T) {
	crashed := openGroups(t, false)
	group, err := crashed.Create(&weirv1.TaskSpec{TaskId: "r/a/1/command/0/1"})
	if err != nil {
		t.Fatal(err)
	}
	stray := startIn(t, group, "sleep", "1000")
	pid := stray.Process.Pid
	if pids, err := group.PIDs(); err != nil || len(pids) == 0 || pids[0] != pid {
		t.Errorf("the group has the processes %v, %v, want %d", pids, err, pid)
	}

	second := openGroups(t, false) // must spare the first manager's cgroups, which are locked
	if err := unix.Kill(pid, 0); err != nil {
		t.Errorf("the task of a running agent was killed: %v", err)
	}
	if err := crashed.lock.Close(); err != nil { // as the kernel does when the agent dies
		t.Fatal(err)
	}
	next := openGroups(t, false)
	if signal := exitSignal(stray); signal != unix.SIGKILL {
		t.Errorf("the stray was killed by %v, want SIGKILL", signal)
	}
	if _, err := os.Stat(second.String()); err != nil || second.String() == next.String() {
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
		start := time.Now()
		if _, err := lockDir(dir, startupLockTimeout); !errors.Is(err, unix.EWOULDBLOCK) || time.Since(start) < startupLockTimeout {
			t.Errorf("lockDir of a held lock: %v after %v", err, time.Since(start))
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
	mount := cgroupMount
	if cgroups.Mode() == cgroups.Hybrid {
		mount = filepath.Join(cgroupMount, "unified")
	}
	groupPath, err := cgroup2.NestedGroupPath(fmt.Sprintf("test-%d.weir", os.Getpid()))
	if err != nil {
		t.Skipf("cgroup v2 is unavailable: %v", err)
	}
	control, err := cgroup2.NewManager(mount, groupPath, &cgroup2.Resources{})
	if err != nil {
		t.Skipf("cgroup v2 is unavailable: %v", err)
	}
	group := groupV2{control, filepath.Join(mount, groupPath)}
	command := startIn(t, group, "sh", "-c", "setsid sleep 1000 & wait")
	pid := command.Process.Pid
	if pids, err := group.PIDs(); err != nil || !slices.Contains(pids, pid) {
		t.Errorf("the group has the processes %v, %v, not %d", pids, err, pid)
	}
	if err := unix.Kill(-pid, unix.SIGTERM); err != nil {
		t.Error(err)
	}
	signal := exitSignal(command)
	if killed, _ := group.OutOfMemory(); signal != unix.SIGTERM || killed {
		t.Errorf("killed by %v, out of memory: %v; want SIGTERM", signal, killed)
	}
	if err := Destroy(group); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(group.dir); !os.IsNotExist(err) {
		t.Errorf("the group is left over: %v", err)
	}
}

// Regular files stand in for the kernel's.
func TestV2WritesLimits(t *testing.T) {
	v := hierarchyV2{mount: t.TempDir(), agentPath: "/agent.service"}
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
	if _, err := v.open("weir-1/quota", limits{cpuMillis: 1500, enforceQuota: true}); err != nil {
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
	r := resourcesV1(limits{cpuMillis: 250, enforceQuota: true, memoryBytes: 1 << 20})
	if *r.CPU.Shares != 256 || *r.CPU.Quota != 25_000 || *r.CPU.Period != 100_000 || *r.Memory.Limit != 1<<20 || *r.Memory.Swappiness != 0 {
		t.Errorf("resources = %+v, %+v", r.CPU, r.Memory)
	}
	if r := resourcesV1(limits{cpuMillis: 1}); *r.CPU.Shares != 2 || r.CPU.Quota != nil || r.Memory.Limit != nil {
		t.Errorf("resources for a tiny request = %+v, %+v", r.CPU, r.Memory)
	}
}

// openGroups creates real cgroups, and checks at the end of the test that none are left.
func openGroups(t *testing.T, enforceQuota bool) *Manager {
	t.Helper()
	groups, err := Open(enforceQuota)
	if err != nil {
		t.Skipf("cgroups are unavailable: %v", err)
	}
	t.Cleanup(func() {
		if err := groups.Close(); err != nil {
			t.Error(err)
		}
		for _, controller := range []string{"", "cpu", "memory", "pids"} {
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

// startIn starts a command in a cgroup and in a new process group.
func startIn(t *testing.T, group Group, name string, arguments ...string) *exec.Cmd {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	command := exec.Command(name, arguments...)
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := group.Start(command); err != nil {
		t.Fatal(err)
	}
	return command
}

// exitSignal waits for a command and returns the signal that killed it.
func exitSignal(command *exec.Cmd) syscall.Signal {
	_ = command.Wait() // the state has the result
	return command.ProcessState.Sys().(syscall.WaitStatus).Signal()
}
