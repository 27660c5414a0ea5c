package cgroup

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"path"
	"strings"

	"github.com/weir-ml/weir/agent/internal/procfs"
)

// cgroupRoot is the cgroup mount point, relative to the file system root.
const cgroupRoot = "sys/fs/cgroup"

// cpuMillis returns the usable CPU capacity in thousandths of a CPU: cpus, or less if a cgroup has a quota.
func cpuMillis(root fs.FS, cpus int) (uint32, error) {
	millis := float64(cpus) * 1000
	for _, directory := range Ancestry(root, "") {
		file := path.Join(directory, "cpu.max")
		quota, period, _ := strings.Cut(procfs.Read(root, file), " ")
		limit, err := quotaMillis(file, quota, file, period)
		if err != nil {
			return 0, err
		}
		millis = min(millis, limit)
	}
	for _, directory := range Ancestry(root, "cpu") {
		quotaFile := path.Join(directory, "cpu.cfs_quota_us")
		periodFile := path.Join(directory, "cpu.cfs_period_us")
		limit, err := quotaMillis(quotaFile, procfs.Read(root, quotaFile), periodFile, procfs.Read(root, periodFile))
		if err != nil {
			return 0, err
		}
		millis = min(millis, limit)
	}
	return uint32(max(millis, 1)), nil
}

// isUnlimited reports whether the content of a limit file means "no limit". Cgroup v2 writes "max". V1 writes -1 for a
// quota, and a huge number for memory, which needs no special case. The file is missing if the controller is not enabled.
func isUnlimited(text string) bool { return text == "" || text == "max" || text == "-1" }

// quotaMillis returns quota/period in thousandths, or infinity if there is no quota. The files are named in errors.
func quotaMillis(quotaFile, quota, periodFile, period string) (float64, error) {
	if isUnlimited(quota) {
		return math.Inf(1), nil
	}
	q, errQ := procfs.Number(quotaFile, quota)
	p, errP := procfs.Number(periodFile, period)
	if err := cmp.Or(errQ, errP); err != nil || p == 0 {
		return math.Inf(1), err
	}
	return float64(q) * 1000 / float64(p), nil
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
			limitFile := path.Join(directory, l.limit)
			usageFile := path.Join(directory, l.usage)
			text := procfs.Read(root, limitFile)
			if isUnlimited(text) {
				continue
			}
			// A missing usage or cache counts as 0, which keeps the result within the limit.
			limit, limitErr := procfs.Number(limitFile, text)
			usage, usageErr := procfs.Number(usageFile, cmp.Or(procfs.Read(root, usageFile), "0"))
			cache, cacheErr := procfs.Field(root, path.Join(directory, "memory.stat"), l.cache) // reclaimable
			if err := cmp.Or(limitErr, usageErr, cacheErr); errors.Is(err, procfs.ErrInvalid) {
				return 0, err
			}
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
