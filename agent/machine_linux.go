package agent

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// Where the two versions of control groups say what a group may use. Version 2 writes "max" for no limit, version 1 -1 or
// a number beyond any machine.
const groupRoot = "sys/fs/cgroup"

// cores returns thousandths of a core: those that the process may run on, or less if its control group has a quota.
func cores(root fs.FS, cpus int) uint32 {
	millis := uint64(cpus) * 1000
	for _, directory := range groups(root, "") {
		fields := strings.Fields(read(root, path.Join(directory, "cpu.max"))) // quota and period
		if len(fields) == 2 {
			millis = min(millis, share(fields[0], fields[1]))
		}
	}
	for _, directory := range groups(root, "cpu") {
		millis = min(millis, share(read(root, path.Join(directory, "cpu.cfs_quota_us")), read(root, path.Join(directory, "cpu.cfs_period_us"))))
	}
	return uint32(max(millis, 1))
}

// share returns quota/period in thousandths, or the largest number if there is no quota.
func share(quota, period string) uint64 {
	q, errQ := strconv.ParseUint(quota, 10, 53)
	p, errP := strconv.ParseUint(period, 10, 53)
	if errQ != nil || errP != nil || p == 0 {
		return 1<<64 - 1
	}
	return q * 1000 / p
}

// freeMemory returns the bytes that can be used without swapping, within the limits of all control groups around the
// process.
func freeMemory(root fs.FS) (uint64, error) {
	available, err := field(root, "proc/meminfo", "MemAvailable:")
	if err != nil {
		return 0, err
	}
	free := available << 10
	limits := []struct{ controller, limit, usage, cache string }{
		{"", "memory.max", "memory.current", "inactive_file"},
		{"memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"},
	}
	for _, l := range limits {
		for _, directory := range groups(root, l.controller) {
			limit, err := strconv.ParseUint(read(root, path.Join(directory, l.limit)), 10, 64)
			if err != nil {
				continue // none
			}
			usage, _ := strconv.ParseUint(read(root, path.Join(directory, l.usage)), 10, 64)
			cache, _ := field(root, path.Join(directory, "memory.stat"), l.cache) // the kernel gives it back
			usage -= min(cache, usage)
			free = min(free, limit-min(usage, limit))
		}
	}
	return free, nil
}

// groups returns the folders of the process's control group and of those around it: in the hierarchy of a controller of
// version 1, or in that of version 2 if controller is empty.
func groups(root fs.FS, controller string) []string {
	for line := range strings.Lines(read(root, "proc/self/cgroup")) { // hierarchy:controller,controller:path
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		for name := range strings.SplitSeq(parts[1], ",") {
			if name != controller {
				continue
			}
			base := path.Join(groupRoot, controller)
			directories := []string{base}
			for group := path.Clean("/" + parts[2]); group != "/"; group = path.Dir(group) {
				directories = append(directories, path.Join(base, group))
			}
			return directories
		}
	}
	return nil
}
