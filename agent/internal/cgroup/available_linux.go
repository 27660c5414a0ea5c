package cgroup

import (
	"io/fs"
	"path"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/agent/internal/procfs"
)

// cgroupRoot is the cgroup mount point, relative to the file system root.
const cgroupRoot = "sys/fs/cgroup"

// cpuMillis returns the usable CPU capacity in thousandths of a CPU: cpus, or less if a cgroup has a quota.
func cpuMillis(root fs.FS, cpus int) uint32 {
	millis := uint64(cpus) * 1000
	for _, directory := range Ancestry(root, "") {
		fields := strings.Fields(procfs.Read(root, path.Join(directory, "cpu.max"))) // quota and period
		if len(fields) == 2 {
			millis = min(millis, quotaMillis(fields[0], fields[1]))
		}
	}
	for _, directory := range Ancestry(root, "cpu") {
		quota, period := procfs.Read(root, path.Join(directory, "cpu.cfs_quota_us")), procfs.Read(root, path.Join(directory, "cpu.cfs_period_us"))
		millis = min(millis, quotaMillis(quota, period))
	}
	return uint32(max(millis, 1))
}

// quotaMillis returns quota/period in thousandths, or the maximum value if there is no quota, which cgroup v2 writes as
// "max" and v1 as -1.
func quotaMillis(quota, period string) uint64 {
	q, errQ := strconv.ParseUint(quota, 10, 53)
	p, errP := strconv.ParseUint(period, 10, 53)
	if errQ != nil || errP != nil || p == 0 {
		return 1<<64 - 1
	}
	return q * 1000 / p
}

// freeMemory returns the bytes that can be used without swapping, within the limits of the process's cgroup and its
// ancestors.
func freeMemory(root fs.FS) (uint64, error) {
	available, err := procfs.Field(root, "proc/meminfo", "MemAvailable:")
	if err != nil {
		return 0, err
	}
	free := available << 10
	limits := []struct{ controller, limit, usage, cache string }{
		{"", "memory.max", "memory.current", "inactive_file"},
		{"memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"},
	}
	for _, l := range limits {
		for _, directory := range Ancestry(root, l.controller) {
			limit, err := strconv.ParseUint(procfs.Read(root, path.Join(directory, l.limit)), 10, 64)
			if err != nil {
				continue // No limit. Cgroup v2 writes "max"; v1 writes a huge number, which needs no special case.
			}
			usage, _ := strconv.ParseUint(procfs.Read(root, path.Join(directory, l.usage)), 10, 64)
			cache, _ := procfs.Field(root, path.Join(directory, "memory.stat"), l.cache) // reclaimable
			usage -= min(cache, usage)
			free = min(free, limit-min(usage, limit))
		}
	}
	return free, nil
}

// Ancestry returns the directories, relative to root, of this process's cgroup and its ancestors. controller names a v1
// controller, or is empty for v2.
func Ancestry(root fs.FS, controller string) []string {
	for line := range strings.Lines(procfs.Read(root, "proc/self/cgroup")) { // hierarchy:controller,controller:path
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		for name := range strings.SplitSeq(parts[1], ",") {
			if name != controller {
				continue
			}
			base := path.Join(cgroupRoot, controller)
			directories := []string{base}
			for group := path.Clean("/" + parts[2]); group != "/"; group = path.Dir(group) {
				directories = append(directories, path.Join(base, group))
			}
			return directories
		}
	}
	return nil
}
