package device

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// files are the device files that programs open to use a GPU or its network, relative to the root.
var files = []string{"dev/nvidia[0-9]*", "dev/nvidiactl", "dev/nvidia-uvm", "dev/kfd", "dev/dri/renderD*", rdmaFiles}

const rdmaFiles = "dev/infiniband/uverbs*"

// Groups returns the groups that a user needs to open the device files, and the files that no group but root's may open.
func Groups(root fs.FS) (groups []uint32, closed []string) {
	for _, pattern := range files {
		paths, _ := fs.Glob(root, pattern) // fails only for an invalid pattern
		for _, path := range paths {
			info, err := fs.Stat(root, path)
			if err != nil || info.Mode()&0o006 == 0o006 {
				continue
			}
			if owner, ok := info.Sys().(*syscall.Stat_t); !ok || owner.Gid == 0 || info.Mode()&0o060 != 0o060 {
				closed = append(closed, "/"+path)
			} else if !slices.Contains(groups, owner.Gid) {
				groups = append(groups, owner.Gid)
			}
		}
	}
	return groups, closed
}

// Node describes how an agent starts the tasks that use its GPUs.
type Node struct {
	Root fs.FS
	// Withheld has the agent's variables that commands do not inherit, as NAME=VALUE.
	Withheld []string
	// LockedBytes is the limit on locked memory that tasks inherit.
	LockedBytes uint64
	// HasUsers is set if runs have their own user ids.
	HasUsers bool
}

// driverPrefixes start the names of the variables that configure GPU drivers and collective libraries.
var driverPrefixes = []string{"LD_LIBRARY_PATH", "NCCL_", "RCCL_", "FI_", "UCX_", "HSA_", "GLOO_SOCKET_IFNAME"}

// Problems returns what would keep a task from using the node's GPUs or their network, each with its remedy.
func (n Node) Problems() (problems []string) {
	var names []string
	for _, variable := range n.Withheld {
		name, _, _ := strings.Cut(variable, "=")
		if slices.ContainsFunc(driverPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	if len(names) > 0 {
		problems = append(problems, "tasks do not inherit the agent's driver settings; start it with --pass-env "+strings.Join(names, ","))
	}
	const enoughLockedBytes = 1 << 40
	if adapters, _ := fs.Glob(n.Root, rdmaFiles); len(adapters) > 0 && n.LockedBytes < enoughLockedBytes {
		problems = append(problems, fmt.Sprintf(
			"tasks may lock only %d KiB of memory, so NCCL cannot register InfiniBand buffers; set LimitMEMLOCK=infinity in the agent's unit",
			n.LockedBytes>>10))
	}
	if _, closed := Groups(n.Root); n.HasUsers && len(closed) > 0 {
		problems = append(problems, "runs cannot open "+strings.Join(closed, ", ")+"; give a group such as 'render' read and write access")
	}
	return problems
}

// UseIndexes replaces the UUIDs of the selected GPUs by their indexes among all GPUs of the machine, in bus order.
func UseIndexes(selected, all []Device) error {
	if slices.ContainsFunc(all, Device.isMIG) {
		return errors.New("MIG instances have no indexes")
	}
	for i, d := range selected {
		if index := slices.Index(all, d); index >= 0 && !d.AMD {
			selected[i].ID, selected[i].IsBusIndex = strconv.Itoa(index), true
		}
	}
	return nil
}
