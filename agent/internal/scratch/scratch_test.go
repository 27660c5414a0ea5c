package scratch

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
)

// dirWithData returns a new directory with a file named data. Random bytes defeat file system compression.
func dirWithData(t *testing.T, mebibytes int) string {
	t.Helper()
	dir, content := t.TempDir(), make([]byte, mebibytes<<20)
	rand.Read(content)
	if err := os.WriteFile(filepath.Join(dir, "data"), content, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestUsageCountsOnlyAllocatedBytes(t *testing.T) {
	dir := dirWithData(t, 1)
	sparse := filepath.Join(dir, "sparse")
	if err := errors.Join(
		os.Link(filepath.Join(dir, "data"), filepath.Join(dir, "hard")), os.Symlink(dirWithData(t, 2), filepath.Join(dir, "soft")),
		os.WriteFile(sparse, nil, 0o600), os.Truncate(sparse, 1<<30),
	); err != nil {
		t.Fatal(err)
	}
	if got := usage(dir); got < 1<<20 || got >= 2<<20 {
		t.Errorf("usage is %d, want about 1 MiB", got)
	}
}

func TestNodeFilesDoNotCountTowardTheLimit(t *testing.T) {
	task := Task{Dir: dirWithData(t, 2), HasNodeFiles: true}
	if err := os.Rename(dirWithData(t, 1), filepath.Join(task.Dir, "model")); err != nil {
		t.Fatal(err)
	}
	if limited, all := task.limitedUsage()>>20, task.ownUsage()>>20; limited != 1 || all != 3 {
		t.Errorf("%d of %d MiB count, want 1 of 3", limited, all)
	}
}

func TestOpenFileWithoutANameCounts(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux lists the files of a process")
	}
	path := filepath.Join(dirWithData(t, 2), "data")
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	task := Task{Dir: filepath.Dir(path), PID: os.Getpid()}
	if before, err := task.ownUsage(), os.Remove(path); err != nil || task.ownUsage() != before {
		t.Errorf("usage is %d with the name and %d without: %v", before, task.ownUsage(), err)
	}
}

func TestTaskOverItsLimitIsKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		killed := make(chan struct{})
		finish := tracker.Track(Task{Dir: dirWithData(t, 1), Tmp: dirWithData(t, 1), Home: dirWithData(t, 1), LimitBytes: 5 << 19, Kill: func() { close(killed) }})
		<-killed
		if reason := finish(); !strings.Contains(reason, "of 2.5 MiB; raise resources.disk") {
			t.Errorf("reason is %q", reason)
		}
	})
}

func TestLimitIsCheckedAtExitAndIgnoresASharedHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker Tracker
		if tracker.Track(Task{Dir: dirWithData(t, 2), LimitBytes: 1 << 20, Kill: func() {}})() == "" {
			t.Error("a task that exited before the first sample escaped its limit")
		}
		home := dirWithData(t, 2)
		finish := tracker.Track(Task{Home: home, LimitBytes: 1 << 20, Kill: func() {}})
		tracker.Track(Task{Home: home})()
		if reason := finish(); reason != "" {
			t.Errorf("a task was charged for the files of another: %s", reason)
		}
	})
}

func TestEvictionTakesTheLargestTaskOnlyIfTasksFillTheDisk(t *testing.T) {
	var tracker Tracker
	small := tracker.Track(Task{Dir: dirWithData(t, 1), Kill: func() { t.Error("the small task was killed") }})
	large := tracker.Track(Task{Dir: dirWithData(t, 3), Kill: func() {}})
	if tracker.Evict(100 << 20) {
		t.Error("a task was evicted although other files fill the disk")
	}
	if !tracker.Evict(7<<20) || tracker.Evict(7<<20) {
		t.Error("want exactly one eviction until its task has ended")
	}
	if small() != "" || !strings.Contains(large(), "evicted") {
		t.Error("want a reason for the large task only")
	}
}
