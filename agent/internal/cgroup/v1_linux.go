package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/cgroups/v3/cgroup1"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/procfs"
)

// hierarchyV1 implements cgroup v1, which has one tree per controller. A cgroup has the same name in each.
type hierarchyV1 struct {
	// agentCgroup is the agent's cgroup.
	agentCgroup cgroup1.Cgroup
	dirs        controllerDirs
	pids        pidsDir
}

func openV1() (hierarchy, error) {
	agentCgroup, err := cgroup1.Load(cgroup1.NestedPath(""), cgroup1.WithHierarchy(cpuAndMemory))
	if err != nil {
		return nil, fmt.Errorf("find the cgroup of this process: %w", err)
	}
	dirs, err := dirsOf(agentCgroup, cgroup1.NestedPath(""))
	if err != nil {
		return nil, err
	}
	return hierarchyV1{agentCgroup, dirs, ownPIDsDir()}, nil
}

// cpuAndMemory returns the cpu and memory controllers, in this order, if they are mounted. Cgroups are deleted in the
// same order and discovered by their memory directory, so a crash between the two deletions leaks nothing.
func cpuAndMemory() ([]cgroup1.Subsystem, error) {
	mounted, err := cgroup1.Default()
	var found []cgroup1.Subsystem
	for _, name := range []cgroup1.Name{cgroup1.Cpu, cgroup1.Memory} {
		if i := slices.IndexFunc(mounted, func(s cgroup1.Subsystem) bool { return s.Name() == name }); i >= 0 {
			found = append(found, mounted[i])
		}
	}
	return found, err
}

func (v hierarchyV1) baseDir() string { return v.dirs.memory() }

// detached returns v itself, because systemd tracks a unit's processes in a separate tree.
func (v hierarchyV1) detached() hierarchy { return v }

func (v hierarchyV1) groupOf(pid int) (Group, string, error) {
	path := cgroup1.PidPath(pid)
	control, err := cgroup1.Load(path, cgroup1.WithHierarchy(cpuAndMemory))
	if err != nil {
		return nil, "", err
	}
	dirs, err := dirsOf(control, path)
	name := filepath.Base(dirs.memory())
	return groupV1{control, dirs, v.dirs, v.pids.child(name), v.pids}, name, err
}

func (v hierarchyV1) open(name string, lim limits) (Group, error) {
	control, err := v.agentCgroup.New(name, resourcesV1(lim))
	if err != nil {
		return nil, err
	}
	dirs := controllerDirs{filepath.Join(v.dirs[0], name), filepath.Join(v.dirs[1], name)}
	g := groupV1{control, dirs, v.dirs, v.pids.child(name), v.pids}
	if err := makeReadable(dirs[:]...); err != nil {
		return nil, errors.Join(err, g.Remove())
	}
	return g, nil
}

func resourcesV1(lim limits) *specs.LinuxResources {
	resources := &specs.LinuxResources{CPU: &specs.LinuxCPU{}, Memory: &specs.LinuxMemory{}}
	if lim.cpuMillis > 0 {
		resources.CPU.Shares = new(max(lim.cpuMillis*1024/1000, 2)) // an ordinary thread has 1024 shares; the minimum is 2
	}
	if lim.enforceQuota && lim.cpuMillis > 0 {
		quota, period := quotaMicros(lim.cpuMillis), uint64(periodMicros)
		resources.CPU.Quota, resources.CPU.Period = &quota, &period
	}
	if lim.memoryBytes > 0 {
		limit, swappiness := int64(min(lim.memoryBytes, 1<<62)), uint64(0)
		resources.Memory.Limit = &limit
		resources.Memory.Swappiness = &swappiness
	}
	return resources
}

// periodMicros is the CFS period to which a CPU quota applies.
const periodMicros = 100_000

// quotaMicros returns the CPU time per period. The kernel's minimum is one millisecond.
func quotaMicros(cpuMillis uint64) int64 { return int64(max(cpuMillis*periodMicros/1000, 1000)) }

// groupV1 is a v1 cgroup. Operations that run for every task access the kernel's files directly, because the library
// scans all files of a cgroup to find the one it needs, which takes longer than running a short task.
type groupV1 struct {
	cgroup1.Cgroup
	dirs, agentDirs controllerDirs
	pids, agentPIDs pidsDir
}

// controllerDirs are the cpu and memory directories of one cgroup.
type controllerDirs [2]string

func dirsOf(control cgroup1.Cgroup, path cgroup1.Path) (dirs controllerDirs, err error) {
	if len(control.Subsystems()) != len(dirs) {
		return dirs, errors.New("the 'memory' or 'cpu' cgroup controller is unavailable; both are required")
	}
	for i, subsystem := range control.Subsystems() {
		subpath, err := path(subsystem.Name())
		if err != nil {
			return dirs, fmt.Errorf("find a cgroup: %w", err)
		}
		dirs[i] = subsystem.(interface{ Path(string) string }).Path(subpath) // every controller has a Path method
	}
	return dirs, nil
}

func (d controllerDirs) memory() string { return d[1] }

// join moves the calling thread into the cgroup. It writes 0 instead of the thread id, because an explicit id makes the
// kernel take a global lock that costs several milliseconds.
func (d controllerDirs) join() error {
	for _, dir := range d {
		if err := os.WriteFile(filepath.Join(dir, "tasks"), []byte("0"), 0); err != nil {
			return err
		}
	}
	return nil
}

// Start temporarily moves the calling thread into the cgroup, since a child inherits the cgroups of the thread that
// forks it.
func (g groupV1) Start(command *exec.Cmd) error {
	// Memory is charged to the cgroup of a process's main thread, so the agent's memory does not move.
	defer func() { _ = errors.Join(g.agentDirs.join(), g.agentPIDs.join()) }() // a thread that cannot move back exits with the task
	if err := errors.Join(g.dirs.join(), g.pids.join()); err != nil {
		return fmt.Errorf("join the task's cgroup: %w", err)
	}
	return command.Start()
}

func (g groupV1) PIDs() (pids []int, err error) {
	for _, dir := range g.dirs {
		err = errors.Join(err, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.IsDir() {
				return err
			}
			list, err := os.ReadFile(filepath.Join(path, "cgroup.procs"))
			for field := range strings.FieldsSeq(string(list)) {
				if pid, _ := strconv.Atoi(field); pid > 0 { // 0 is a process in another PID namespace
					pids = append(pids, pid)
				}
			}
			return err
		}))
	}
	return pids, err
}

func (g groupV1) OutOfMemory() (killed, limited bool) {
	counts := func(file, key string) bool {
		content, _ := os.ReadFile(filepath.Join(g.dirs.memory(), file)) // a deleted cgroup counts as zero
		_, count, found := strings.Cut(string(content), key)
		return found && count != "" && count[0] != '0'
	}
	return counts("memory.oom_control", "\noom_kill "), counts("memory.failcnt", "")
}

func (g groupV1) SharedBytes() uint64 {
	bytes, _ := procfs.Field(os.DirFS(g.dirs.memory()), "memory.stat", "shmem") // a deleted cgroup counts as zero
	return bytes
}

func (g groupV1) Resize(lim limits) error { return g.Update(resourcesV1(lim)) }

func (g groupV1) Remove() error {
	if err := g.pids.remove(); err != nil {
		return err
	}
	if unix.Rmdir(g.dirs[0]) == nil && unix.Rmdir(g.dirs[1]) == nil {
		return nil
	}
	return g.Delete() // it has children or is still busy
}
