package cgroup

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestAvailableThreadsIsTheLowestLimit(t *testing.T) {
	root := fstest.MapFS{
		"proc/self/cgroup":                  {Data: []byte("8:pids:/unit\n0::/slice/unit\n")},
		"sys/fs/cgroup/slice/unit/pids.max": {Data: []byte("max\n")},
	}
	for _, file := range []string{"proc/sys/kernel/pid_max", "proc/sys/kernel/threads-max", "sys/fs/cgroup/slice/pids.max", "sys/fs/cgroup/pids/unit/pids.max"} {
		root[file] = &fstest.MapFile{Data: []byte("200\n")}
		if got := availableThreads(root); got != 200 {
			t.Errorf("with 200 in %s: got %d", file, got)
		}
		root[file].Data = []byte("300\n")
	}
}

func TestTaskCannotUseAllThreads(t *testing.T) {
	groups := openGroups(t, false)
	groups.root = fstest.MapFS{"proc/sys/kernel/threads-max": {Data: []byte("32\n")}} // 24 for all tasks, 18 for one
	for _, c := range []struct {
		task, processes string
		fits            bool
	}{
		{"exceeds-its-own-limit", "20", false},
		{"fits-beside-it", "2", true},
		{"exceeds-the-common-limit", "10", false},
	} {
		group, err := groups.Create(&weirv1.TaskSpec{TaskId: c.task})
		if err != nil {
			t.Fatal(err)
		}
		if v1, ok := group.(groupV1); ok && v1.pids == "" {
			t.Skip("the pids controller is unavailable")
		}
		err = startIn(t, group, "sh", "-c", `for _ in $(seq "$0"); do sleep 1000 & done`, c.processes).Wait()
		if (err == nil) != c.fits {
			t.Errorf("%s: starting %s processes: %v", c.task, c.processes, err)
		}
	}
}

func TestOtherUsersCanReachTheLimitsButNotTheLock(t *testing.T) {
	groups := openGroups(t, false)
	if _, err := groups.Create(&weirv1.TaskSpec{TaskId: "task"}); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{groups.String(), filepath.Join(groups.String(), "task")} {
		info, err := os.Stat(dir)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != 0o711 {
			t.Errorf("%s has mode %v", dir, info.Mode())
		}
	}
}
