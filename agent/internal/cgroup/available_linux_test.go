package cgroup

import (
	"errors"
	"fmt"
	"testing"
	"testing/fstest"
)

func fakeRoot(content map[string]string) fstest.MapFS {
	files := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal: 16777216 kB\nMemFree: 1 kB\nMemAvailable:    8388608 kB\n")}}
	for name, text := range content {
		files[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return files
}

func TestCgroupsLimitAvailableResources(t *testing.T) {
	tests := []struct {
		name   string
		files  map[string]string
		cores  uint32
		memory uint64
	}{
		{"none", nil, 4000, 8 << 30},
		{"version 2 without limits", map[string]string{
			"proc/self/cgroup": "0::/a", "sys/fs/cgroup/a/cpu.max": "max 100000", "sys/fs/cgroup/a/memory.max": "max",
		}, 4000, 8 << 30},
		{"version 2, limits of an outer group", map[string]string{
			"proc/self/cgroup": "0::/a/b", "sys/fs/cgroup/a/cpu.max": "150000 100000",
			"sys/fs/cgroup/a/memory.max": "1073741824", "sys/fs/cgroup/a/memory.current": "805306368",
			"sys/fs/cgroup/a/memory.stat": "anon 5\ninactive_file 536870912",
		}, 1500, 768 << 20},
		{"version 1", map[string]string{
			"proc/self/cgroup":                             "5:memory:/m\n2:cpuacct,cpu:/c\n1:name=systemd:/",
			"sys/fs/cgroup/cpu/c/cpu.cfs_quota_us":         "50000",
			"sys/fs/cgroup/cpu/c/cpu.cfs_period_us":        "100000",
			"sys/fs/cgroup/memory/m/memory.limit_in_bytes": "1073741824",
			"sys/fs/cgroup/memory/m/memory.usage_in_bytes": "1073741824",
			"sys/fs/cgroup/memory/m/memory.stat":           "total_inactive_file 1048576",
		}, 500, 1 << 20},
		{"version 1 without limits", map[string]string{
			"proc/self/cgroup": "5:memory:/\n2:cpu:/", "sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1", "sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712",
		}, 4000, 8 << 30},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			if got, err := cpuMillis(fakeRoot(test.files), 4); got != test.cores || err != nil {
				t.Errorf("cores = %d, %v, want %d", got, err, test.cores)
			}
			if got, err := freeMemory(fakeRoot(test.files)); got != test.memory || err != nil {
				t.Errorf("freeMemory = %d, %v, want %d", got, err, test.memory)
			}
		})
	}
}

func TestInvalidCgroupFileIsAnError(t *testing.T) {
	for _, test := range []struct{ file, content, invalid string }{
		{"a/cpu.max", "1.5 100000", "1.5"},
		{"a/cpu.max", "150000", ""},
		{"a/memory.max", "1G", "1G"},
		{"a/memory.current", "-4096", "-4096"},
		{"a/memory.stat", "anon 5\ninactive_file 4k", "4k"},
		{"cpu/c/cpu.cfs_quota_us", "50ms", "50ms"},
		{"cpu/c/cpu.cfs_period_us", "100ms", "100ms"},
		{"memory/m/memory.limit_in_bytes", "1G", "1G"},
	} {
		files := map[string]string{
			"proc/self/cgroup":                      "5:memory:/m\n2:cpu,cpuacct:/c\n0::/a",
			"sys/fs/cgroup/a/memory.max":            "1073741824",
			"sys/fs/cgroup/cpu/c/cpu.cfs_quota_us":  "50000",
			"sys/fs/cgroup/cpu/c/cpu.cfs_period_us": "100000",
		}
		files["sys/fs/cgroup/"+test.file] = test.content
		_, cpuErr := cpuMillis(fakeRoot(files), 4)
		_, memoryErr := freeMemory(fakeRoot(files))
		want := fmt.Sprintf("sys/fs/cgroup/%s: invalid number %q", test.file, test.invalid)
		if err := errors.Join(cpuErr, memoryErr); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestAvailableOnThisMachine(t *testing.T) {
	resources, err := Available()
	if err != nil || resources.GetCpuMillis() == 0 || resources.GetMemoryBytes() < 1<<20 {
		t.Errorf("Detect = %v, %v", resources, err)
	}
}
