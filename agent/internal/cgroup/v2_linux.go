package cgroup

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/containerd/cgroups/v3/cgroup2"
	"golang.org/x/sys/unix"
)

// hierarchyV2 implements cgroup v2, which has one tree for all controllers.
type hierarchyV2 struct {
	mount string
	// agentPath is the path of the cgroup in which the agent was started.
	agentPath string
}

// agentGroup is the leaf cgroup into which the agent moves; see delegate.
const agentGroup = "agent.weir"

func openV2() (hierarchy, error) {
	agentPath, err := cgroup2.NestedGroupPath("")
	if err != nil {
		return nil, fmt.Errorf("find the cgroup of this process: %w", err)
	}
	if path.Base(agentPath) == agentGroup { // an earlier agent moved this process's parent
		agentPath = path.Dir(agentPath)
	}
	v := hierarchyV2{cgroupMount, agentPath}
	if err := v.delegate(); err != nil {
		return nil, fmt.Errorf("%w; %s", err, delegationAdvice(os.Geteuid()))
	}
	return v, nil
}

// delegationAdvice explains how a user gets a cgroup that Weir may manage. Weir may not manage the cgroup of a login
// session.
func delegationAdvice(uid int) string {
	command := "systemd-run --user"
	if uid == 0 {
		command = "systemd-run"
	}
	return "start Weir with '" + command + " --scope -p Delegate=yes weir ...', or in a systemd unit with Delegate=yes"
}

const cgroupMount = "/" + cgroupRoot

// delegate enables the cpu and memory controllers for the children of the agent's cgroup. A v2 cgroup cannot both
// contain processes and have controllers enabled for its children, so its processes move to a leaf first, provided that
// they all belong to Weir.
func (v hierarchyV2) delegate() error {
	err := v.enableControllers()
	if errors.Is(err, unix.EBUSY) {
		if err = v.moveProcesses(); err == nil {
			err = v.enableControllers()
		}
	}
	if err != nil {
		return fmt.Errorf("enable child cgroups in %s: %w", v.agentPath, err)
	}
	return nil
}

func (v hierarchyV2) enableControllers() error {
	leaf, err := cgroup2.Load(path.Join(v.agentPath, agentGroup), cgroup2.WithMountpoint(v.mount)) // need not exist
	if err != nil {
		return err
	}
	return leaf.ToggleControllers([]string{"cpu", "memory"}, cgroup2.Enable)
}

func (v hierarchyV2) moveProcesses() error {
	parent, err := cgroup2.Load(v.agentPath, cgroup2.WithMountpoint(v.mount))
	if err != nil {
		return err
	}
	processes, err := parent.Procs(false)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(processes, func(pid uint64) bool { return !isWeir(pid) }); i >= 0 {
		return fmt.Errorf("the cgroup also contains process %d", processes[i])
	}
	leaf, err := parent.NewChild(agentGroup, nil)
	if err != nil {
		return err
	}
	for _, pid := range processes {
		if err := leaf.AddProc(pid); err != nil && !errors.Is(err, unix.ESRCH) {
			return err
		}
	}
	return nil
}

// isWeir reports whether a process runs the same executable as this one.
func isWeir(pid uint64) bool {
	self, err := os.Stat("/proc/self/exe")
	other, otherErr := os.Stat("/proc/" + strconv.FormatUint(pid, 10) + "/exe")
	return err == nil && otherErr == nil && os.SameFile(self, other)
}

func (v hierarchyV2) baseDir() string { return filepath.Join(v.mount, v.agentPath) }

// detached returns the parent cgroup if the agent is a systemd service. Stopping a unit kills everything in its cgroup,
// and the unit cannot restart while anything remains below it (Q1).
func (v hierarchyV2) detached() hierarchy {
	parent := path.Dir(v.agentPath)
	if path.Ext(v.agentPath) != ".service" || unix.Access(filepath.Join(v.mount, parent), unix.W_OK) != nil {
		return v
	}
	return hierarchyV2{v.mount, parent}
}

func (v hierarchyV2) groupOf(pid int) (Group, string, error) {
	groupPath, err := cgroup2.PidGroupPath(pid)
	if err != nil {
		return nil, "", err
	}
	control, err := cgroup2.Load(groupPath, cgroup2.WithMountpoint(v.mount))
	return groupV2{control, filepath.Join(v.mount, groupPath)}, path.Base(groupPath), err
}

func (v hierarchyV2) open(name string, lim limits) (Group, error) {
	control, err := cgroup2.NewManager(v.mount, path.Join(v.agentPath, name), resourcesV2(lim))
	if err != nil {
		return nil, err
	}
	g := groupV2{control, filepath.Join(v.baseDir(), name)}
	if err := errors.Join(makeReadable(g.dir), g.disableSwap(lim)); err != nil {
		return nil, errors.Join(err, g.Remove())
	}
	return g, nil
}

func resourcesV2(lim limits) *cgroup2.Resources {
	resources := &cgroup2.Resources{CPU: &cgroup2.CPU{}, Memory: &cgroup2.Memory{}}
	if lim.cpuMillis > 0 {
		resources.CPU.Weight = new(min(max(lim.cpuMillis/10, 1), 10_000)) // the default weight, 100, equals that of one thread
	}
	if lim.enforceQuota && lim.cpuMillis > 0 {
		quota, period := quotaMicros(lim.cpuMillis), uint64(periodMicros)
		resources.CPU.Max = cgroup2.NewCPUMax(&quota, &period)
	}
	if lim.memoryBytes > 0 {
		limit, oomGroup := int64(min(lim.memoryBytes, 1<<62)), true
		resources.Memory.Max, resources.Memory.OOMGroup = &limit, &oomGroup // the OOM killer kills all processes together
	}
	return resources
}

type groupV2 struct {
	*cgroup2.Manager
	dir string
}

// Start creates the process directly in the cgroup (CLONE_INTO_CGROUP, Linux 5.7).
func (g groupV2) Start(command *exec.Cmd) error {
	dir, err := os.Open(g.dir)
	if err != nil {
		return fmt.Errorf("open the task's cgroup: %w", err)
	}
	defer dir.Close()
	command.SysProcAttr.UseCgroupFD, command.SysProcAttr.CgroupFD = true, int(dir.Fd())
	return command.Start()
}

func (g groupV2) PIDs() ([]int, error) {
	processes, err := g.Procs(true)
	pids := make([]int, len(processes))
	for i, pid := range processes {
		pids[i] = int(pid)
	}
	return pids, err
}

func (g groupV2) OutOfMemory() (killed, limited bool) {
	metrics, err := g.StatFiltered(cgroup2.StatMemoryEvents)
	if err != nil {
		return false, false
	}
	return metrics.GetMemoryEvents().GetOomKill() > 0, metrics.GetMemoryEvents().GetMax() > 0
}

func (g groupV2) SharedBytes() uint64 {
	metrics, _ := g.StatFiltered(cgroup2.StatMemory) // a deleted cgroup counts as zero
	return metrics.GetMemory().GetShmem()
}

func (g groupV2) Resize(lim limits) error {
	return errors.Join(g.Update(resourcesV2(lim)), g.disableSwap(lim))
}

// disableSwap keeps a group with a memory limit from swapping. A kernel without swap, or without swap accounting, has no
// file for that.
func (g groupV2) disableSwap(b limits) error {
	if b.memoryBytes == 0 {
		return nil
	}
	file, err := os.OpenFile(filepath.Join(g.dir, "memory.swap.max"), os.O_WRONLY|os.O_TRUNC, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	_, err = file.WriteString("0")
	return errors.Join(err, file.Close())
}

func (g groupV2) Remove() error { return g.Delete() }
