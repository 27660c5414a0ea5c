package plugin

import (
	"os"

	"github.com/containerd/cgroups/v3"
	"github.com/containerd/cgroups/v3/cgroup1"
	"github.com/containerd/cgroups/v3/cgroup2"
)

// joinCgroup moves a process into the cgroups of this process, so that the same resource limits cover both.
func joinCgroup(pid int) error {
	switch cgroups.Mode() {
	case cgroups.Unified:
		path, err := cgroup2.PidGroupPath(os.Getpid())
		if err != nil {
			return err
		}
		group, err := cgroup2.Load(path)
		if err != nil {
			return err
		}
		return group.AddProc(uint64(pid))
	case cgroups.Legacy, cgroups.Hybrid:
		group, err := cgroup1.Load(cgroup1.PidPath(os.Getpid()))
		if err != nil {
			return err
		}
		return group.Add(cgroup1.Process{Pid: pid})
	}
	return nil // This system has no cgroups.
}
